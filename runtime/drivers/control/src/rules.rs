//! The requests about lending and borrowing.

use crate::driver::Handler;
use messages::lender::{Input, RulesInForce, Status};
use messages::lending::Change;
use messages::ports::control::Answer;
use messages::ports::management::Response;
use messages::{Address, Message, group, splitter, stage_host};

impl Handler {
    pub(crate) async fn save_usage(&self) -> Result<Response, String> {
        self.ask_lender(Vec::new(), true).await?;
        Ok(Response::Done)
    }

    pub(crate) async fn rules_in_force(&self) -> Result<Response, String> {
        let status = self.ask_lender(Vec::new(), false).await?;
        let json = serde_json::to_string(&RulesInForce::new(status, self.helpers().await));
        Ok(Response::RulesInForce(json.map_err(|it| it.to_string())?))
    }

    /// Whom the names in `with` stand for. The rules are shown without them if no splitter runs.
    async fn helpers(&self) -> Vec<String> {
        if self.port.directory().depth(Address::Splitter).is_none() {
            return Vec::new();
        }
        let question = |query| Message::Splitter(splitter::Input::Helpers(query));
        match self.query(question).await {
            Ok(Answer::Helpers(sentences)) => sentences,
            Ok(_) | Err(_) => Vec::new(),
        }
    }

    pub(crate) async fn group(&self, request: Box<group::Request>) -> Result<Response, String> {
        if self.port.directory().depth(Address::Splitter).is_none() {
            return Err(messages::library::Error::NoEngine.to_string());
        }
        let question = |query| Message::Splitter(splitter::Input::Group(query, request));
        let mut response = self.ask(question).await?;
        let question = |query| Message::StageHost(stage_host::Input::Loans(query));
        if let Response::Group(overview) = &mut response
            // A stage host that restarts has no loans, and must not keep a user from stopping.
            && let Ok(Answer::Loans(loans)) = self.query(question).await
        {
            overview.loans = loans;
        }
        Ok(response)
    }

    pub(crate) async fn change_rules(&self, changes: Vec<Change>) -> Result<Response, String> {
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
            "The lender gave an unexpected answer.".to_owned()
        })
    }
}
