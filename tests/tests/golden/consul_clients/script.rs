//! Generates requests from the templates in `tests/data/golden/consul-clients`.
//!
//! Each line is a request, in which `<a|b>` stands for one of the alternatives and `NEW` for a new
//! name. The lines below `[all]` are sent in order; from those below `[N]`, N are drawn at random.

use product_tests::random::Random;

use super::comparison::read_data;

/// Environment variable with another seed.
const SEED_ENV: &str = "CONSUL_CLIENTS_SEED";

pub(super) fn generate(file: &str) -> Vec<String> {
    let seed = std::env::var(SEED_ENV).map_or(1, |seed| seed.parse().expect("a numeric seed"));
    let mut random = Random::seeded(seed);
    let mut requests = Vec::new();
    for section in read_data(file).split("\n[").skip(1) {
        let (count, lines) = section.split_once("]\n").unwrap();
        let mut lines: Vec<_> =
            lines.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        if count != "all" {
            let count: usize = count.parse().unwrap();
            lines = (0..count).map(|_| choose(&lines, &mut random)).collect();
        }
        for line in lines {
            let mut request = line.replace("NEW", &format!("new-{}", requests.len()));
            while let Some(end) = request.find('>') {
                let start = request[..end].rfind('<').unwrap();
                let alternatives: Vec<_> = request[start + 1..end].split('|').collect();
                let chosen = choose(&alternatives, &mut random).to_owned();
                request.replace_range(start..=end, &chosen);
            }
            requests.push(request);
        }
    }
    requests
}

fn choose<'t>(items: &[&'t str], random: &mut Random) -> &'t str {
    items[random.below(items.len() as u64) as usize]
}
