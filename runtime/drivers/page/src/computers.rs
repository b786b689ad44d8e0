//! What this computer and each connected one has, also while it is paused.

use axum::extract::State;
use axum::response::Response;
use driver_api::server::{ApiError, Listener, ok, snapshot};
use messages::catalog_publisher::holds;
use messages::observer::{Inventory, ModelUse};
use messages::{Abilities, Condition, Hold, Label};
use std::collections::BTreeMap;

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
    let mut all = BTreeMap::new();
    all.insert(
        config.me.to_string(),
        computer(&config.version, &machine.hardware, &own),
    );
    for (_, node, peer) in snapshot.peers().filter(|(_, _, it)| it.is_active()) {
        let about = &peer.capabilities;
        let json = computer(&about.app_version, &about.hardware, &peer.inventory);
        all.insert(node.to_string(), json);
    }
    Ok(ok(&Computers::new(all)))
}

fn computer<const N: usize>(
    version: &str,
    hardware: &[Label<N>],
    has: &Inventory,
) -> ComputerDetails {
    let bytes = |megabytes: Option<u32>| megabytes.map(|it| u64::from(it) << 20);
    let (memory, gpu) = (bytes(has.condition.ram_mb), bytes(has.condition.vram_mb));
    let is_shared = hardware.iter().any(|line| line.starts_with("macos "));
    let own_gpu = gpu.filter(|_| !is_shared).unwrap_or(0);
    let hardware = hardware.iter().map(ToString::to_string).collect();
    ComputerDetails::new(version, hardware, has, (memory, own_gpu))
}

driver_api::replies! {
    pub(crate) struct Computers(all: BTreeMap<String, ComputerDetails>) {
        /// This computer and the connected ones, by id.
        computers: BTreeMap<String, ComputerDetails> = all,
    }

    pub(crate) struct ComputerDetails(
        version: &str, hardware: Vec<String>, has: &Inventory, (memory, gpu): (Option<u64>, u64)
    ) {
        version: String = version.to_owned(),
        hardware: Vec<String> = hardware,
        /// Why another computer lends nothing.
        hold: Option<Hold> = has.condition.hold,
        /// Its limit on members' concurrent requests.
        at_once: Option<u32> = has.condition.at_once,
        memory_bytes: Option<u64> = memory,
        gpu_bytes: Option<u64> = Some(gpu).filter(|it| *it > 0),
        /// About the largest model file that fits.
        holds_bytes: Option<u64> = memory.map(|memory| holds(memory, gpu)),
        models: Vec<ComputerModel> = has.models.iter().map(ComputerModel::new).collect(),
    }

    struct ComputerModel(model: &ModelUse) {
        name: String = model.name.to_string(),
        loaded: bool = model.is_loaded,
        memory_bytes: u64 = model.memory_bytes,
        bytes: u64 = model.file_bytes,
        abilities: Abilities = model.abilities,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_macs_gpu_adds_no_memory() {
        let lines = ["M2, 8 threads", "16 GiB memory", "macos aarch64"].map(Label::<64>::truncated);
        let mut has = Inventory::default();
        (has.condition.ram_mb, has.condition.vram_mb) = (Some(16 << 10), Some(10 << 10));
        let holds = |lines: &[_]| computer("", lines, &has).holds_bytes.unwrap();
        assert!(holds(&lines) < 12 << 30 && holds(&lines[..2]) > 19 << 30);
    }
}
