//! Lets work give up its [`WorkSlot`] while it waits for another machine. State: the slot of the current task.

use std::cell::Cell;

use super::slots::{Tenant, WorkQueueFull, WorkSlot, WorkSlots};

/// The slots between which work moves.
#[derive(Clone, Debug)]
pub struct SlotPools {
    /// For work that runs.
    pub working: WorkSlots,
    /// For work that waits for another machine.
    pub waiting: WorkSlots,
}

tokio::task_local! {
    static CURRENT: (SlotPools, Tenant, Cell<Option<WorkSlot>>);
    /// Set within a wait, so that a wait inside it does not queue for a second slot.
    static IS_ASIDE: ();
}

impl SlotPools {
    /// Runs `work` with a working slot, which [`without_slot`] can release.
    pub async fn run<T>(self, tenant: Tenant, slot: WorkSlot, work: impl Future<Output = T>) -> T {
        CURRENT.scope((self, tenant, Cell::new(Some(slot))), work).await
    }
}

/// Awaits `wait` without the current task's working slot, if it has one, and then queues for one again.
///
/// # Errors
/// [`WorkQueueFull`] if too many are already waiting.
pub async fn without_slot<T>(wait: impl Future<Output = T>) -> Result<T, WorkQueueFull> {
    let current = CURRENT.try_with(|(pools, tenant, _)| (pools.clone(), *tenant));
    let (Ok((pools, tenant)), Err(_)) = (current, IS_ASIDE.try_with(|()| ())) else {
        return Ok(wait.await);
    };
    let waiting = tokio::select! {
        biased;
        slot = tokio::task::unconstrained(pools.waiting.take(tenant)) => slot?,
        () = std::future::ready(()) => return Err(WorkQueueFull),
    };
    // The task always holds one of the two slots, so the number of such tasks is bounded.
    CURRENT.with(|(.., slot)| slot.set(Some(waiting)));
    let outcome = IS_ASIDE.scope((), wait).await;
    let working = pools.working.take(tenant).await?;
    CURRENT.with(|(.., slot)| slot.set(Some(working)));
    Ok(outcome)
}

#[cfg(test)]
mod tests {

    use super::super::slots::WorkLimits;
    use super::*;

    #[tokio::test]
    async fn others_work_while_one_waits_and_only_so_many_wait() {
        let one = || WorkSlots::new(WorkLimits { slots: 1, slots_each: 1, waiting: 4, waiting_each: 4 });
        let pools = SlotPools { working: one(), waiting: one() };
        let (answer, answered) = tokio::sync::oneshot::channel();
        let slot = pools.working.take(Tenant::User(1)).await.unwrap();
        let first = pools.clone().run(Tenant::User(1), slot, without_slot(answered));
        let second = async {
            let slot = pools.working.take(Tenant::User(2)).await.unwrap();
            assert_eq!(pools.clone().run(Tenant::User(2), slot, without_slot(async {})).await, Err(WorkQueueFull));
            answer.send(7).unwrap();
        };
        assert_eq!(tokio::join!(first, second).0, Ok(Ok(7)));
        let slot = pools.working.take(Tenant::User(1)).await.unwrap();
        assert_eq!(pools.clone().run(Tenant::User(1), slot, without_slot(without_slot(async { 8 }))).await, Ok(Ok(8)));
    }
}
