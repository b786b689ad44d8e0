//! The load that every side of the comparison gets. `make bench` and the rivals share this file.

use std::time::{Duration, Instant};

const SIZES: [usize; 2] = [100, 64 * 1024];
/// How long each figure is measured.
const SPAN: Duration = Duration::from_millis(1_500);

/// A client of an actor in another process, which counts tells and echoes asks. It answers an empty
/// ask with its count, in eight bytes.
pub(crate) trait Client {
    fn tell(&mut self, payload: &[u8]) -> impl Future<Output = ()> + Send;
    fn ask(&mut self, payload: &[u8]) -> impl Future<Output = Vec<u8>> + Send;
}

/// What that actor does with an ask.
pub(crate) fn reply(count: u64, payload: Vec<u8>) -> Vec<u8> {
    match payload.is_empty() {
        true => count.to_le_bytes().to_vec(),
        false => payload,
    }
}

/// For each size: the median round trip in microseconds, and the tells a second that arrive.
pub(crate) async fn measure(mut client: impl Client) -> String {
    let mut figures = Vec::new();
    for size in SIZES {
        let payload = vec![7; size];
        let (begun, mut trips) = (now(), Vec::new());
        while begun.elapsed() < SPAN {
            let sent = now();
            assert_eq!(client.ask(&payload).await.len(), size);
            trips.push(sent.elapsed());
        }
        trips.sort();
        figures.push(trips[trips.len() / 2].as_secs_f64() * 1e6);
        // An ask follows each burst, because not every side slows a sender down by itself.
        let burst = ((1 << 20) / size).min(200);
        let first = count(&mut client).await;
        let (begun, mut last) = (now(), first);
        while begun.elapsed() < SPAN {
            for _ in 0..burst {
                client.tell(&payload).await;
            }
            last = count(&mut client).await;
        }
        figures.push((last - first) as f64 / begun.elapsed().as_secs_f64());
    }
    Vec::from_iter(figures.iter().map(f64::to_string)).join(" ")
}

async fn count(client: &mut impl Client) -> u64 {
    u64::from_le_bytes(client.ask(&[]).await.try_into().unwrap_or_default())
}

#[allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]
fn now() -> Instant {
    Instant::now()
}
