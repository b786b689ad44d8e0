//! The names of the models and computers in the usage. They may be gone when a row is written.

use super::UsageRow;
use messages::lending::Row;
use messages::{ModelId, NodeId};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct RowNames {
    models: BTreeMap<ModelId, String>,
    computers: BTreeMap<NodeId, String>,
}

impl RowNames {
    /// Keeps the names of a stored row, unless newer ones are known.
    pub(super) fn remember(&mut self, named: UsageRow) -> Row {
        if let Some((model, node)) = named.row.of {
            self.models.entry(model).or_insert(named.model);
            self.computers.entry(node).or_insert(named.computer);
        }
        named.row
    }

    /// Adds the current names. If there are too many, only those of `rows` stay besides.
    pub(super) fn update<'a>(
        &mut self,
        models: BTreeMap<ModelId, String>,
        computers: &messages::Names,
        rows: impl Iterator<Item = &'a Row>,
    ) {
        if self.models.len() + self.computers.len() > NAMES_MAX {
            let mut old = std::mem::take(self);
            for (model, node) in rows.filter_map(|row| row.of) {
                self.models.extend(old.models.remove_entry(&model));
                self.computers.extend(old.computers.remove_entry(&node));
            }
        }
        self.models.extend(models);
        let computers = computers.nodes().map(|(id, name)| (id, name.to_owned()));
        self.computers.extend(computers);
    }

    pub(super) fn name(&self, row: Row) -> UsageRow {
        let (model, computer) = row.of.map_or_else(Default::default, |(model, node)| {
            let (name, computer) = (self.models.get(&model), self.computers.get(&node));
            (
                name.map_or_else(|| model.short(), Clone::clone),
                computer.map_or_else(|| node.short(), Clone::clone),
            )
        });
        UsageRow {
            row,
            model,
            computer,
        }
    }
}

/// Twice the models and computers that a day's rows can name.
const NAMES_MAX: usize = 16_384;
