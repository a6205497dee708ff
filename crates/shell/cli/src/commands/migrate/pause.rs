//! Estimates the pause of writes from the first restart, and enforces `-max-pause`.

use std::time::Duration;

use syntax::duration::GoDuration;

use super::driver::Driver;
use crate::report::Failure;

/// Time for Consul's leader to step down and for Proconsul to elect one, with default timers.
const HANDOVER: Duration = Duration::from_secs(3);

pub(super) struct Pause {
    limit: Option<Duration>,
    /// Duration of the rehearsal, which copies the state as the cutover does.
    pub(super) rehearsal: Option<Duration>,
    is_announced: bool,
}

impl Pause {
    pub(super) fn new(limit: Option<GoDuration>) -> Result<Self, Failure> {
        let limit = match limit.map(GoDuration::to_std) {
            None => None,
            Some(Some(limit)) if !limit.is_zero() => Some(limit),
            Some(_) => return Err(Failure::new("-max-pause must be positive, such as 10s")),
        };
        Ok(Self { limit, rehearsal: None, is_announced: false })
    }

    /// States the length of the pause that the next step begins. Fails if it may exceed the limit.
    pub(super) fn announce(&mut self, driver: &mut Driver<'_, '_>) -> Result<(), Failure> {
        if std::mem::replace(&mut self.is_announced, true) {
            return Ok(());
        }
        let seconds = |duration: Duration| duration.as_secs_f64().ceil();
        let measured = driver.longest_restart.zip(self.rehearsal);
        let estimate = measured.map(|(restart, copy)| restart + copy + HANDOVER);
        let length = match driver.longest_restart.zip(estimate) {
            Some((restart, estimate)) => format!(
                "about {} s, because a restart took {} s",
                seconds(estimate),
                seconds(restart)
            ),
            None => {
                "a whole restart, which this command has not timed, and a few seconds more".into()
            }
        };
        if self.limit.is_some_and(|limit| estimate.is_none_or(|estimate| estimate > limit)) {
            return Err(Failure::new(format!(
                "Stopped by -max-pause: writes would pause for {length}; to accept that, run this \
                 again without the flag"
            )));
        }
        driver.print(&format!(
            "Writes will pause for {length}; lock holders with a shorter timeout give up their locks"
        ));
        Ok(())
    }
}
