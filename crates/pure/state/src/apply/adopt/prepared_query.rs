//! Prepared queries, and where nodes are in the network.

use model::{NodeCoordinate, PreparedQuery, shown, tenancy::default_name};

use super::{Adoption, fields, json, keep_creation, row};
use crate::{
    apply::{coordinates, prepared_query},
    keys::query_key,
    official::Value,
};

impl Adoption<'_> {
    /// What was in force goes on, even if it could not be written now.
    pub(super) fn prepared_query(&mut self, record: &Value<'_>) -> Result<(), String> {
        let query: PreparedQuery = row(fields(record)?)?;
        if let Err(error) = query.validate() {
            // The ID of a query without a name is all that protects it, so it is not shown.
            let name = shown(&query.name);
            self.remark(&format!("the prepared query \"{name}\" is invalid here and may fail until it is updated: {error}"));
        }
        let key = query_key(&query.partition, &query.id);
        let (create, modify) = (query.create_index, query.modify_index);
        self.at(modify, |tx| prepared_query::put_prepared_query(tx, &query));
        keep_creation(&mut self.store.prepared_queries, &key, create);
        Ok(())
    }

    /// One record has many rows, and none says when it was written.
    pub(super) fn coordinates(&mut self, record: &Value<'_>) -> Result<(), String> {
        let rows: Vec<NodeCoordinate> = row(json(record))?;
        let usable = rows.into_iter().filter(|row| row.coord.validate().is_ok());
        let ours = usable.map(|row| NodeCoordinate { partition: default_name(), ..row });
        let last = self.last;
        self.at(last, |tx| ours.for_each(|row| coordinates::put_coordinate(tx, row)));
        Ok(())
    }
}
