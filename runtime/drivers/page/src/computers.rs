//! `GET /api/computers`: what this computer and each connected one has, also while it is paused.

use axum::extract::State;
use axum::response::Response;
use driver_api::server::{ApiError, Listener, ok, snapshot};
use messages::observer::{Inventory, ModelUse};
use messages::{Condition, Label};
use serde_json::{Map, Value, json};

/// `computers` has, by id: version, hardware[], hold (`paused`, `in_use`, `no_rules`; for other
/// computers only), `at_once` (their cap on members' requests), `memory_bytes`, `gpu_bytes`,
/// `holds_bytes` (about the largest model file that it has room for), and
/// models[] (name, loaded, `memory_bytes`, bytes, abilities).
pub(crate) async fn list(State(at): State<Listener>) -> Result<Response, ApiError> {
    let (snapshot, config) = (snapshot(&at.gate).await?, at.gate.front.config());
    let machine = config.node.machine();
    let models = snapshot
        .devices()
        .flat_map(|(_, device)| device.models.iter());
    let own = Inventory {
        condition: Condition {
            ram_mb: machine.ram_mb,
            vram_mb: machine.vram_mb,
            ..Condition::default()
        },
        models: models.map(ModelUse::from).collect(),
    };
    let mut all = Map::new();
    all.insert(
        config.me.to_string(),
        computer(&config.version, &machine.hardware, &own),
    );
    for (_, node, peer) in snapshot.peers().filter(|(_, _, it)| it.is_active()) {
        let about = &peer.capabilities;
        let json = computer(&about.app_version, &about.hardware, &peer.inventory);
        all.insert(node.to_string(), json);
    }
    Ok(ok(&json!({ "computers": all })))
}

fn computer<const N: usize>(version: &str, hardware: &[Label<N>], has: &Inventory) -> Value {
    let bytes = |megabytes: Option<u32>| megabytes.map(|it| u64::from(it) << 20);
    // Earlier releases name their memory only in words.
    let named = |line: &Label<N>| line.strip_suffix(" GiB memory")?.parse::<u32>().ok();
    let named = || {
        hardware
            .iter()
            .find_map(named)
            .map(|gib| u64::from(gib) << 30)
    };
    let (memory, gpu) = (
        bytes(has.condition.ram_mb).or_else(named),
        bytes(has.condition.vram_mb),
    );
    let is_shared = hardware.iter().any(|line| line.starts_with("macos "));
    let own_gpu = gpu.filter(|_| !is_shared).unwrap_or(0);
    let model = |it: &ModelUse| {
        json!({
            "name": it.name,
            "loaded": it.is_loaded,
            "memory_bytes": it.memory_bytes,
            "bytes": it.file_bytes,
            "abilities": it.abilities,
        })
    };
    json!({
        "version": version,
        "hardware": hardware,
        "hold": has.condition.hold,
        "at_once": has.condition.at_once,
        "memory_bytes": memory,
        "gpu_bytes": Some(own_gpu).filter(|it| *it > 0),
        "holds_bytes": memory.map(|memory| holds(memory, own_gpu)),
        "models": Vec::from_iter(has.models.iter().map(model)),
    })
}

/// An estimate without a model's header. The system keeps a quarter of the main memory, up to 4
/// GiB, and a ninth of the rest stays for the context.
fn holds(memory: u64, gpu: u64) -> u64 {
    (memory - (memory / 4).min(4 << 30) + gpu) / 9 * 8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_release_has_the_memory_that_it_names_and_a_macs_gpu_adds_none() {
        let lines = ["M2, 8 threads", "16 GiB memory", "macos aarch64"].map(Label::<64>::truncated);
        let released = computer("0.1.0", &lines, &Inventory::default());
        assert_eq!(released["memory_bytes"], 16_u64 << 30);
        let mut has = Inventory::default();
        (has.condition.ram_mb, has.condition.vram_mb) = (Some(16 << 10), Some(10 << 10));
        let holds = |lines: &[_]| computer("", lines, &has)["holds_bytes"].as_u64().unwrap();
        assert_eq!(holds(&lines), released["holds_bytes"]);
        assert!(holds(&lines) < 12 << 30 && holds(&lines[..2]) > 19 << 30);
    }
}
