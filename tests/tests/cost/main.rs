//! Grows every pair of a command's lists and strings together, and compares the memory that the
//! pair multiplies to with the leader's estimate (`state::cost`).
//!
//! Most pairs multiply nothing. Each list therefore grows with many other parts at once, and such a
//! group is halved only if it costs more than its two sides do alone.
//!
//! With `WRITE_COST_UPDATE=1`, the test rewrites the list of the ten costliest writes, which
//! `write_cost` in the target `it` sends to real servers. `WRITE_COST_ONLY` selects scenarios.

#![cfg(target_os = "linux")]

mod measure;
mod run;
mod scenarios;

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    sync::Mutex,
    thread,
};

use product_tests::{
    growth::{self, COSTLIEST_PATH, Case, Part},
    project,
};

use crate::scenarios::Scenario;

const TEST: &str = "estimate_follows_the_memory_of_every_pair";
/// The default of `limits.max_write_cost`.
const LIMIT: usize = 32 << 20;
/// Numbers of items to add, of which the first valid one is used. Some lists have limits.
const ITEM_COUNTS: [usize; 3] = [400, 120, 60];
/// Size of a string times the number of items that it is paired with.
const PRODUCT_BYTES: usize = 2 << 20;
/// Growth that is taken for the noise of the heap and of the kernel's counter.
const NOISE_BYTES: usize = 1 << 20;
/// Factor by which the estimate may differ from the measurement, in either direction.
const TOLERANCE: usize = 3;
/// Maximum size of a string, and of a log entry, that still fit a request.
const MAX_TEXT_BYTES: usize = 250_000;
const MAX_ENTRY_BYTES: usize = 500_000;

type Grown = (Part, usize);

/// Two parts that together need more memory than both do alone.
#[derive(Debug)]
struct Product {
    case: Case,
    measured: usize,
    /// The part of `measured` that neither part needs alone.
    excess: usize,
    estimate: usize,
}

struct Search {
    name: String,
    scenario: Scenario,
    peaks: BTreeMap<Case, usize>,
    products: Vec<Product>,
    pairs: usize,
}

impl Search {
    fn run(name: String) -> Self {
        let scenario = Scenario::named(&name);
        let mut search =
            Self { name, scenario, peaks: BTreeMap::new(), products: Vec::new(), pairs: 0 };
        let rejection = search.write(&[], false).rejection;
        assert!(
            rejection.is_none() || !search.scenario.is_http(),
            "{}: {rejection:?}",
            search.name
        );
        let is_valid =
            |part: &Grown| search.write(std::slice::from_ref(part), false).rejection == rejection;
        let parts = growth::parts(&search.scenario.writes).into_iter();
        let (lists, texts): (Vec<Part>, Vec<Part>) =
            parts.partition(|it| matches!(it, Part::List(_)));
        let sized =
            |list: &Part| ITEM_COUNTS.map(|count| (list.clone(), count)).into_iter().find(is_valid);
        let lists: Vec<Grown> = lists.iter().filter_map(sized).collect();
        if lists.is_empty() {
            return search;
        }
        let is_valid_text =
            |text: &&Part| is_valid(&((*text).clone(), PRODUCT_BYTES / ITEM_COUNTS[0]));
        let texts: Vec<&Part> = texts.iter().filter(is_valid_text).collect();
        for (position, list) in lists.iter().enumerate() {
            let texts =
                texts.iter().map(|text| ((*text).clone(), PRODUCT_BYTES / list.1)).collect();
            for others in [texts, lists[position + 1..].to_vec()] {
                for group in search.groups(&list.0, others) {
                    search.pairs += group.len();
                    search.bisect(list, &group);
                }
            }
        }
        search
    }

    /// Divides the parts that can grow with `list` into groups whose members do not overlap.
    fn groups(&self, list: &Part, others: Vec<Grown>) -> Vec<Vec<Grown>> {
        let overlap = |one: &Part, other: &Part| one.overlaps(other, &self.scenario.writes);
        let mut groups: Vec<Vec<Grown>> = Vec::new();
        for other in others.into_iter().filter(|other| !overlap(list, &other.0)) {
            match groups.iter_mut().find(|group| !group.iter().any(|it| overlap(&it.0, &other.0))) {
                Some(group) => group.push(other),
                None => groups.push(vec![other]),
            }
        }
        groups
    }

    fn bisect(&mut self, list: &Grown, group: &[Grown]) {
        let list_alone = std::slice::from_ref(list);
        let both = [list_alone, group].concat();
        let measured = self.peak(&both);
        let mut excess = measured.saturating_sub(self.peak(list_alone));
        if excess > NOISE_BYTES {
            excess = excess.saturating_sub(self.peak(group));
        }
        if excess <= NOISE_BYTES {
            return;
        }
        if group.len() > 1 {
            let (first, second) = group.split_at(group.len() / 2);
            self.bisect(list, first);
            return self.bisect(list, second);
        }
        let estimate = self.write(&both, true).estimate;
        self.products.push(Product { case: self.case(&both), measured, excess, estimate });
    }

    fn case(&self, parts: &[Grown]) -> Case {
        Case { scenario: self.name.clone(), parts: parts.to_vec() }
    }

    fn write(&self, parts: &[Grown], estimates: bool) -> run::Written {
        run::write(&self.scenario, &self.case(parts).writes(&self.scenario.writes), estimates)
    }

    fn peak(&mut self, parts: &[Grown]) -> usize {
        let case = self.case(parts);
        *self.peaks.entry(case).or_insert_with_key(|case| measure::peak(case, TEST))
    }
}

impl Product {
    /// Returns the memory that the pair needs when its estimate is at the limit.
    fn at_limit(&self) -> usize {
        self.excess * (LIMIT >> 10) / (self.estimate >> 10).max(1)
    }

    /// Returns a case of this pair that the leader only just accepts.
    fn largest_accepted(&self) -> Case {
        let scenario = Scenario::named(&self.case.scenario);
        let mut case = self.case.clone();
        let mut estimate = self.estimate;
        // Scale the second part first, because the list is more likely to have a limit.
        for position in [1, 0, 1] {
            let (part, size) = case.parts[position].clone();
            let max = if matches!(part, Part::Text(_)) { MAX_TEXT_BYTES } else { usize::MAX };
            let mut next = (size * (LIMIT / 100 * 98) / estimate).min(max);
            while next > size + size / 20 {
                let mut larger = case.clone();
                larger.parts[position].1 = next;
                let written = run::write(&scenario, &larger.writes(&scenario.writes), true);
                if written.rejection.is_none()
                    && written.entry_bytes <= MAX_ENTRY_BYTES
                    && written.estimate <= LIMIT
                {
                    (case, estimate) = (larger, written.estimate);
                    break;
                }
                next = next * 3 / 4;
            }
        }
        case
    }
}

fn search_all() -> Vec<Search> {
    let only = env::var("WRITE_COST_ONLY").unwrap_or_default();
    let names =
        scenarios::names().into_iter().filter(|it| only.split(',').any(|part| it.contains(part)));
    let names = Mutex::new(names);
    let next = || names.lock().unwrap().next();
    let work = || std::iter::from_fn(next).map(Search::run).collect::<Vec<_>>();
    thread::scope(|scope| {
        let workers = [scope.spawn(work), scope.spawn(work)];
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    })
}

#[test]
#[allow(clippy::print_stderr, reason = "the table explains a failure")]
fn estimate_follows_the_memory_of_every_pair() {
    if measure::serve_parent() {
        return;
    }
    let searches = search_all();
    let pairs: usize = searches.iter().map(|search| search.pairs).sum();
    let mut products: Vec<(&Product, bool)> = Vec::new();
    for search in &searches {
        products.extend(search.products.iter().map(|it| (it, search.scenario.is_http())));
    }
    products.sort_by_key(|(product, _)| std::cmp::Reverse(product.at_limit()));
    eprintln!("{pairs} pairs; KiB measured, in excess and estimated:");
    let mut wrong = Vec::new();
    for (Product { case, measured, excess, estimate }, is_http) in &products {
        eprintln!(
            "{:7} {:7} {:7} {}",
            measured >> 10,
            excess >> 10,
            estimate >> 10,
            case.to_line()
        );
        let is_too_low = *excess > TOLERANCE * estimate + NOISE_BYTES;
        // An import's quota also charges for data that is shared.
        let is_too_high = *is_http && *estimate > TOLERANCE * measured;
        wrong.extend((is_too_low || is_too_high).then(|| case.to_line()));
    }
    assert!(wrong.is_empty(), "state::cost misjudges:\n{}", wrong.join("\n"));
    if env::var_os("WRITE_COST_ONLY").is_some() {
        return;
    }
    assert!(pairs > 500 && products.len() > 20, "the search has stopped finding pairs");

    products.retain(|(product, is_http)| *is_http && product.estimate > NOISE_BYTES);
    // The pairs of one scenario mostly repeat one product, so list only its costliest.
    let mut seen = BTreeSet::new();
    products.retain(|(product, _)| seen.insert(&product.case.scenario));
    if env::var_os("WRITE_COST_UPDATE").is_some() {
        let lines = products.iter().take(10).map(|(it, _)| it.largest_accepted().to_line() + "\n");
        fs::write(project::path(COSTLIEST_PATH), lines.collect::<String>()).unwrap();
    }
    // Close ranks vary between runs, so only a clearly costlier write outdates the list.
    let listed: Vec<_> = growth::costliest().into_iter().map(|case| case.scenario).collect();
    let tenth = products[9].0.at_limit();
    for (product, _) in products.iter().filter(|(it, _)| it.at_limit() > tenth * 3 / 2) {
        let line = product.case.to_line();
        assert!(listed.contains(&product.case.scenario), "{line}: run with WRITE_COST_UPDATE=1");
    }
}
