//! The requests that the lender answers.

use crate::driver::Handler;
use messages::Message;
use messages::lender::{Input, Status};
use messages::lending::Change;
use messages::ports::control::Answer;
use messages::ports::management::Response;

impl Handler {
    pub(crate) async fn save_usage(&self) -> Result<Response, String> {
        self.ask_lender(Vec::new(), true).await?;
        Ok(Response::Done)
    }

    pub(crate) async fn rules_in_force(&self) -> Result<Response, String> {
        let status = self.ask_lender(Vec::new(), false).await?;
        self.blocking(|node| node.describe_rules(status)).await
    }

    /// `changes` is JSON, so that a node can name a rule that it does not know.
    pub(crate) async fn change_rules(&self, changes: &str) -> Result<Response, String> {
        let unknown = |error| format!("the running node does not know this rule: {error}");
        let changes = serde_json::from_str(changes).map_err(unknown)?;
        let status = self.ask_lender(changes, false).await?;
        Ok(if status.is_unsaved {
            Response::Unsaved
        } else {
            Response::Done
        })
    }

    async fn ask_lender(&self, changes: Vec<Change>, saves_usage: bool) -> Result<Status, String> {
        let admin = |query| Input::Admin {
            query,
            changes,
            saves_usage,
        };
        let answer = self.query(|query| Message::Lender(admin(query))).await?;
        if let Answer::Rules(status) = answer {
            return status.map_err(|error| error.to_string());
        }
        Err(if let Answer::Refused(why) = answer {
            why.to_string()
        } else {
            "another actor answered in place of the lender".to_owned()
        })
    }
}
