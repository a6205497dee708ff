//! The running total of a write's cost, and its largest part.

/// Data that is stored or sent once for each item of a list.
#[derive(Clone, Copy, Debug)]
pub(super) enum Product {
    Tags,
    NodeName,
    Node,
    RewrittenChecks,
    LinkedServices,
    UpstreamConfig,
    Chain,
    EntryName,
    Consumers,
}

impl Product {
    pub(super) const fn cause_and_remedy(self) -> &'static str {
        match self {
            Self::Tags => {
                "each check repeats its service's name and tags; use fewer tags or checks"
            }
            Self::NodeName => "each check repeats its node's name; use a shorter name",
            Self::Node => {
                "each instance of a service repeats its node and the node's checks; use less \
                 metadata or more nodes"
            }
            Self::RewrittenChecks => {
                "each write of an instance rewrites its checks; write the instance only once"
            }
            Self::LinkedServices => {
                "each instance of a terminating gateway lists all of its services; divide them \
                 among several gateways"
            }
            Self::UpstreamConfig => {
                "each upstream repeats the UpstreamConfig of service-defaults; shorten it"
            }
            Self::Chain => {
                "a discovery chain repeats names and settings for each target; use shorter names \
                 or fewer targets"
            }
            Self::EntryName => "each item of the config entry repeats a name; use shorter names",
            Self::Consumers => "each service repeats all consumers; export fewer services at once",
        }
    }
}

#[derive(Debug)]
pub(super) struct Tally {
    limit: usize,
    total: usize,
    largest: (usize, Product),
}

impl Tally {
    pub(super) const fn new(limit: usize) -> Self {
        Self { limit, total: 0, largest: (0, Product::Tags) }
    }

    pub(super) const fn add(&mut self, product: Product, count: usize, bytes: usize) {
        let bytes = count.saturating_mul(bytes);
        self.total = self.total.saturating_add(bytes);
        if bytes > self.largest.0 {
            self.largest = (bytes, product);
        }
    }

    /// Adds the size that a product has after the write, unless the write does not raise it.
    pub(super) const fn add_if_raised(&mut self, product: Product, before: usize, after: usize) {
        if after > before {
            self.add(product, 1, after);
        }
    }

    pub(super) const fn limit(&self) -> usize {
        self.limit
    }

    pub(super) const fn total(&self) -> usize {
        self.total
    }

    /// Returns the largest part, if the total exceeds the limit.
    pub(super) fn excess(&self) -> Option<Product> {
        (self.total > self.limit).then_some(self.largest.1)
    }
}
