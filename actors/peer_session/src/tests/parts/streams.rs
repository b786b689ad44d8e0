use super::ms;
use crate::streams::{BUSY, Gate, Streams};
use crate::tests::{ME, MODEL, job, request};
use messages::limits::JOBS_PER_PEER_MAX;
use messages::request_proxy::NotOpened;
use messages::{Accepting, DeviceId, Refusal, StreamId};

const OPEN: Gate = Gate {
    is_admitted: true,
    is_leaving: false,
    is_fresh: true,
};

#[test]
fn rejects_outbound_job_with_first_matching_reason() {
    let (mut streams, job) = (Streams::default(), job(ME, 1));
    let mut gate = Gate {
        is_admitted: false,
        is_leaving: true,
        is_fresh: false,
    };
    let mut request = |gate| streams.request(ms(0), &job, gate);
    assert_eq!(request(gate), Err(NotOpened::Refused(Refusal::NotAdmitted)));
    gate.is_admitted = true;
    assert_eq!(request(gate), Err(NotOpened::Refused(Refusal::Draining)));
    gate.is_leaving = false;
    assert_eq!(request(gate), Err(NotOpened::Unanswered));
    assert_eq!(request(OPEN), Ok(()));
}

#[test]
fn stream_request_times_out_after_ten_seconds() {
    let mut streams = Streams::default();
    for n in [1, 2] {
        assert_eq!(streams.request(ms(0), &job(ME, n), OPEN), Ok(()));
    }
    streams.on_opened(StreamId(7), (request(1), 1));
    assert_eq!((streams.ours(), streams.peers()), (2, 0));
    assert_eq!(streams.take_late(ms(9_999)).count(), 0);
    assert_eq!(
        Vec::from_iter(streams.take_late(ms(10_000))),
        [(request(2), 1)]
    );
    assert_eq!(Vec::from_iter(streams.running()), [(request(1), 1)]);
}

#[test]
fn balances_inbound_jobs_across_devices_up_to_limit() {
    let mut streams = Streams::default();
    assert_eq!(
        streams.accept(StreamId(0), MODEL, OPEN),
        Err(Refusal::NoModel)
    );
    let devices = [DeviceId(4), DeviceId(8)];
    streams.on_serves(
        devices.map(|device| (MODEL, device)).into(),
        Accepting::Available,
    );
    for n in 0..JOBS_PER_PEER_MAX {
        assert_eq!(
            streams.accept(StreamId(n as u64), MODEL, OPEN),
            Ok(devices[n % 2])
        );
    }
    let one_more = StreamId(u64::MAX);
    assert_eq!(streams.accept(one_more, MODEL, OPEN), Err(BUSY));
    streams.on_closed(StreamId(1));
    assert_eq!(streams.accept(one_more, MODEL, OPEN), Ok(devices[1]));
    assert_eq!(streams.refusals().count(), 2);
}
