//! Checks that a record acknowledged under `acks=all` is in the log of every later leader.
//!
//! This must hold as long as fewer than min ISR replicas had an unclean shutdown since the append.
//! A replica that has rejoined the ISR does not count, because it holds the record again. If logs
//! are synced before they acknowledge and the last leader is remembered, it must hold after any
//! number of unclean shutdowns.
//!
//! Source: KIP-966 ("min ISR - 1 lossy crashes are tolerated"), spec/kip966.md 5.1 (4), 5.3.

use super::super::history::Write;
use super::View;

pub(super) fn check(view: &View<'_>) -> Result<(), String> {
    if !view.is_promised() {
        return Ok(());
    }
    match missing(view).find(|write| !is_excused(view, write)) {
        None => Ok(()),
        Some(write) => Err(format!(
            "acknowledged batch {} ending at {} is not in the log of leader {:?}; unclean \
             shutdowns since: {:?}, min ISR {}",
            write.number,
            write.end,
            view.newest_leader().map(|leader| leader.broker),
            write.unclean,
            view.min_isr_of(write),
        )),
    }
}

/// Returns whether records were lost in a permitted way: acknowledged batches after too many
/// unclean shutdowns, or other committed records in an election that the controller knows to be
/// unclean. Such an election needs unclean shutdowns to have emptied the ISR and ELR.
pub(super) fn is_loss_excused(view: &View<'_>) -> bool {
    let end = view.past.committed_end();
    let lacks_committed = view.newest_leader().is_some_and(|leader| {
        view.now.unclean_leader().is_some()
            && leader.disk.digest_at(end) != view.past.committed_digest(end)
    });
    let is_gone = missing(view).next().is_some() || lacks_committed;
    is_gone && !view.now.promises.lossless && missing(view).all(|write| is_excused(view, write))
}

fn is_excused(view: &View<'_>, write: &Write) -> bool {
    !view.now.promises.lossless && write.unclean.len() >= view.min_isr_of(write)
}

/// Returns the acknowledged batches that the newest leader lacks. All acknowledged batches belong
/// to one log, so a leader that has the last one has them all.
fn missing<'a>(view: &View<'a>) -> impl Iterator<Item = &'a Write> {
    let leader = view.newest_leader();
    let lacks = move |write: &&Write| {
        leader.is_some_and(|leader| leader.disk.digest_at(write.end) != Some(write.digest))
    };
    let last = view.past.acknowledged().max_by_key(|write| write.end);
    let any = last.as_ref().is_some_and(lacks);
    view.past.acknowledged().filter(move |write| any && lacks(write))
}
