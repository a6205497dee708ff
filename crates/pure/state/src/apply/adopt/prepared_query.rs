//! Imports prepared queries and network coordinates.

use model::{NodeCoordinate, sanitize_name, tenancy::default_name};

use super::{SnapshotImport, decode_row, rows, set_create_index, to_json};
use crate::{
    apply::{coordinates, prepared_query},
    consul_snapshot::Value,
    keys::query_key,
};

impl SnapshotImport<'_> {
    /// Imports a prepared query, even if it fails current validation.
    pub(super) fn import_prepared_query(&mut self, record: &Value<'_>) -> Result<(), String> {
        let query = rows::prepared_query(record)?;
        if let Err(error) = query.validate() {
            // Omit the query ID from the warning: anyone who knows the ID of an unnamed query can
            // execute it.
            let name = sanitize_name(&query.name);
            self.warn(&format!("the prepared query \"{name}\" is invalid in this release and may fail until it is updated: {error}"));
        }
        let key = query_key(&query.partition, &query.id);
        let create = query.create_index;
        let modify = query.modify_index;
        self.write_at(modify, |tx| prepared_query::put_prepared_query(tx, &query));
        set_create_index(&mut self.store.prepared_queries, &key, create);
        Ok(())
    }

    /// Imports a batch of network coordinates. Coordinate records have no Raft index, so they are
    /// written at the archive's last index.
    pub(super) fn import_coordinates(&mut self, record: &Value<'_>) -> Result<(), String> {
        let rows: Vec<NodeCoordinate> = decode_row(to_json(record))?;
        let usable = rows.into_iter().filter(|row| row.coord.validate().is_ok());
        let coordinates = usable.map(|row| NodeCoordinate { partition: default_name(), ..row });
        let last = self.last_index;
        self.write_at(last, |tx| coordinates.for_each(|row| coordinates::put_coordinate(tx, row)));
        Ok(())
    }
}
