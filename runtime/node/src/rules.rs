//! The rules in force, as the control socket shows them.

use lending::Rules;
use serde::{Deserialize, Serialize};

/// The rules of a running node, and what follows from them now.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RulesInForce {
    /// The rules.
    pub rules: Rules,
    /// Whether they could not be stored yet, so that a restart would undo a change.
    pub is_unsaved: bool,
    /// Whether `when-idle` lends nothing because the idle time cannot be measured.
    pub is_idle_unknown: bool,
    /// A sentence for each name in `with`: whom it stands for, or why for nobody.
    pub helpers: Vec<String>,
}
