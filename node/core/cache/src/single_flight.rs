//! Single-flight requests: one at a time per key, with the result shared by concurrent callers. State: each [`SingleFlight`]
//! owns its requests in flight.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, MutexGuard};

use base::cost::Mutex;
use base::workers::{LostTask, TaskScope};
use tokio::sync::watch;

type Running<K, V> = Mutex<BTreeMap<K, watch::Receiver<Option<V>>>>;

/// Requests in flight, shared by concurrent callers. Cheap to clone.
#[derive(Debug)]
pub struct SingleFlight<K, V>(Arc<Running<K, V>>);

impl<K, V> Clone for SingleFlight<K, V> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K, V> Default for SingleFlight<K, V> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(BTreeMap::new())))
    }
}

impl<K, V> SingleFlight<K, V>
where
    K: Ord + Clone + Send + 'static,
    V: Clone + Send + Sync + 'static,
{
    fn running(&self) -> MutexGuard<'_, BTreeMap<K, watch::Receiver<Option<V>>>> {
        self.0.lock()
    }

    /// Joins the request for `key`, or starts it. It continues without waiting callers, until `scope` stops.
    pub async fn ask<F>(&self, scope: &TaskScope, key: K, question: impl FnOnce() -> F) -> Result<V, LostTask>
    where
        F: Future<Output = V> + Send + 'static,
    {
        const NAME: &str = "question to an upstream";
        let mut answer = {
            let mut running = self.running();
            match running.get(&key) {
                // A request whose task was lost would never complete.
                Some(answer) if answer.has_changed().is_ok() => answer.clone(),
                Some(_) | None => {
                    let (tell, answer) = watch::channel(None);
                    running.insert(key.clone(), answer.clone());
                    let (flights, question, stop) = (self.clone(), question(), scope.clone());
                    scope.spawn(NAME, async move {
                        let said = tokio::select! {
                            said = question => Some(said),
                            () = stop.stopping() => None,
                        };
                        flights.running().remove(&key);
                        tell.send_replace(said);
                    });
                    answer
                }
            }
        };
        let said = answer.wait_for(Option::is_some).await.map_err(|_| LostTask(NAME))?;
        said.clone().ok_or(LostTask(NAME))
    }
}

#[cfg(test)]
mod tests {

    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn many_ask_and_one_question_is_put_also_when_the_first_goes_away() {
        let (flights, scope, asked) =
            (SingleFlight::<u8, u32>::default(), TaskScope::new(), Arc::new(AtomicU32::new(0)));
        let (go, wait) = oneshot::channel::<()>();
        let question = |wait: Option<oneshot::Receiver<()>>| {
            let asked = Arc::clone(&asked);
            move || async move {
                if let Some(wait) = wait {
                    let _ = wait.await;
                }
                asked.fetch_add(1, Ordering::SeqCst) + 7
            }
        };
        {
            let first = flights.ask(&scope, 1, question(Some(wait)));
            tokio::select! {
                biased;
                _ = first => panic!("nobody answered yet"),
                () = std::future::ready(()) => {}
            }
        }
        let (second, third) = (flights.ask(&scope, 1, question(None)), flights.ask(&scope, 1, question(None)));
        go.send(()).unwrap();
        assert_eq!(tokio::join!(second, third), (Ok(7), Ok(7)));
        assert_eq!((flights.ask(&scope, 1, question(None)).await, asked.load(Ordering::SeqCst)), (Ok(8), 2));
    }
}
