//! Operations as the page sends them: a JSON object, whose field `task` names one.

use crate::operation::TaskEntry;
use crate::{Error, Node};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};
use std::borrow::Cow;

/// An operation that the page may name, with a valid input.
#[derive(Debug)]
pub struct Task {
    /// The operation's name.
    pub name: &'static str,
    /// Its other fields.
    pub input: Value,
    entry: &'static TaskEntry,
}

fn all() -> impl Iterator<Item = (&'static str, &'static TaskEntry)> {
    crate::entries().filter_map(|it| Some((it.name, it.task.as_ref()?)))
}

impl Task {
    /// Runs it in this process, if the node's caller may, and returns what `--json` prints.
    pub fn run(self, node: &Node) -> Result<Value, Error> {
        (self.entry.run)(node, self.input)
    }

    /// The schema of each task's output.
    pub fn outputs(generator: &mut SchemaGenerator) -> Vec<(&'static str, Schema)> {
        Vec::from_iter(all().map(|(name, it)| (name, (it.output)(generator))))
    }
}

impl<'de> Deserialize<'de> for Task {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut fields = Map::deserialize(from)?;
        let named = fields.remove("task");
        let named = named.ok_or_else(|| D::Error::missing_field("task"))?;
        let found = all().find(|(name, _)| named == *name);
        let unknown = || D::Error::custom(format_args!("unknown task {named}"));
        let ((name, entry), input) = (found.ok_or_else(unknown)?, fields.into());
        (entry.check)(&input).map_err(D::Error::custom)?;
        Ok(Self { name, input, entry })
    }
}

impl JsonSchema for Task {
    fn schema_name() -> Cow<'static, str> {
        "Command".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let with_name = |(name, entry): (&str, &TaskEntry)| {
            let mut input = (entry.input)(generator).to_value();
            input["properties"]["task"] = json!({ "type": "string", "const": name });
            let required = input["required"].as_array().into_iter().flatten().cloned();
            input["required"] = [json!("task")].into_iter().chain(required).collect();
            input
        };
        json_schema!({
            "description": "An operation with its input.",
            "oneOf": Vec::from_iter(all().map(with_name)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Caller;
    use std::collections::BTreeSet;

    #[test]
    fn refuses_callers_with_a_lesser_right_before_running() {
        let node = Node::new("no-such-home".as_ref());
        let allow =
            |allowed| json!({ "task": "allow_managing", "computer": "", "allowed": allowed });
        let set = json!({ "task": "set", "setting": "proxy-keys", "value": "off" });
        let peer = Caller::Peer(messages::NodeId([1; 32]));
        for (caller, task, code) in [
            (peer, json!({ "task": "access" }), "not_allowed"),
            (
                peer,
                json!({ "task": "load", "model": "/a", "loaded": true }),
                "not_allowed",
            ),
            (
                Caller::Phone,
                json!({ "task": "delete_listed", "model": "a" }),
                "not_deletable",
            ),
            (Caller::Phone, json!({ "task": "link" }), "not_local"),
            (Caller::Phone, allow(true), "not_local"),
            (Caller::Phone, set, "not_local"),
            (Caller::Phone, allow(false), "member_not_found"),
            (Caller::Local, allow(true), "member_not_found"),
        ] {
            let error = Task::deserialize(&task)
                .unwrap()
                .run(&node.called_by(caller));
            assert_eq!(error.unwrap_err().code(), code, "{task}");
        }
    }

    #[test]
    fn page_can_name_only_tasks_with_their_own_fields() {
        for task in [
            json!({ "task": "login" }),
            json!({ "task": "rules", "more": 1 }),
            json!({ "task": "pause" }),
            json!({ "paused": true }),
        ] {
            assert!(Task::deserialize(&task).is_err(), "{task}");
        }
    }

    #[test]
    fn each_operation_has_its_own_name() {
        let names = Vec::from_iter(crate::entries().map(|it| it.name));
        assert_eq!(BTreeSet::from_iter(&names).len(), names.len());
    }
}
