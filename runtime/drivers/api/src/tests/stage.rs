//! A running server with real actors behind it, also for the tests of the page.

use super::client::{Client, Response};
use super::probes::{DEVICE, ProbeEngine, ProbeObserver, Seen, advert};
use driver_api::{
    Addresses, Front, HttpConfig, HttpGateway, HttpLimits, Links, NodeAccess, Readiness,
};
use host::{ActorSystem, ActorSystemConfig, Driver, DriverFactory, Port};
use kernel::Child;
use messages::ports::gateway::{Command, Resumption};
use messages::ports::transport::PathKind;
use messages::{
    Address, EndReason, Job, Message, NodeId, RequestId, Seed, Usage, inference_worker,
};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The longest time that a test waits: only a defect reaches it.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);
pub(super) const BOOT: u64 = 7;
pub(super) const CHAT: &str = "/v1/chat/completions";
pub(super) const ME: NodeId = NodeId([9; 32]);

/// A running server and the handles that a test has of it.
pub(super) struct Stage {
    pub(super) system: ActorSystem,
    pub(super) at: Addresses,
    pub(super) front: Front,
    pub(super) seen: mpsc::UnboundedReceiver<Seen>,
}

impl Stage {
    pub(super) async fn new() -> Self {
        Self::with(|_| {}).await
    }

    pub(super) async fn with(change: impl FnOnce(&mut HttpConfig)) -> Self {
        let mut config = config();
        change(&mut config);
        let front = Front::bind(config).expect("two free ports");
        let worker = inference_worker::Seed {
            me: ME,
            device: DEVICE,
            slots: 1_024,
            queue_max: 64,
            per_origin_max: 1_024,
            has_scheduler: false,
        };
        // The order in which a node starts them.
        let children = vec![
            Child::driver(Address::Observer),
            Child::driver(Address::Gateway),
            Child::new(Address::Router, Seed::Router),
            Child::driver(Address::LendingStore),
            Child::new(Address::Lender, Seed::Lender),
            Child::driver(Address::AccessStore),
            Child::new(Address::Access, Seed::Access),
            Child::driver(Address::Engine(DEVICE)),
            Child::new(Address::Worker(DEVICE), Seed::Worker(worker)),
        ];
        let (sender, seen) = mpsc::unbounded_channel();
        let drivers = Arc::new(Probes {
            front: front.clone(),
            page: super::page(front.config()),
            seen: sender,
        });
        let config = ActorSystemConfig {
            boot: BOOT,
            entropy_seed: [1; 32],
            signer: kernel::no_signer(),
            drivers,
            machines: tree::build,
        };
        let system = ActorSystem::start(config, children).await;
        let stage = Self {
            system: system.expect("a root"),
            at: front.addresses().expect("open ports"),
            front,
            seen,
        };
        stage.lists(3).await;
        stage
    }

    /// Waits until the gateway knows so many models.
    pub(super) async fn lists(&self, count: usize) {
        while self.front.models().iter().count() != count {
            tokio::task::yield_now().await;
        }
    }

    pub(super) async fn next_job(&mut self) -> Job {
        loop {
            let seen = timeout(PATIENCE, self.seen.recv()).await;
            if let Some(Seen::Job(job)) = seen.expect("it is seen in time") {
                return *job;
            }
        }
    }

    /// The request of the next job.
    pub(super) async fn job(&mut self) -> RequestId {
        self.next_job().await.id.request
    }

    /// The same, once a provider has accepted it. The head of a stream means that too, and a whole
    /// answer has no such sign, so the test tells the gateway again.
    pub(super) async fn started(&mut self) -> RequestId {
        let request = self.job().await;
        self.accept(request);
        request
    }

    pub(super) fn accept(&self, request: RequestId) {
        self.tell(Command::Started {
            prompt_tokens: 1,
            request,
            served_by: ME,
            model: advert("scripted").into(),
        });
    }

    pub(super) fn delta(&self, request: RequestId, offset: u64, text: &str) {
        let text = text.into();
        self.tell(Command::Delta {
            request,
            offset,
            text,
        });
    }

    pub(super) fn finish(&self, request: RequestId, total: u64, resumption: Resumption) {
        self.tell(Command::Finished {
            request,
            reason: EndReason::Stop,
            usage: Usage::default(),
            total,
            resumption,
            stop: None,
        });
    }

    /// Waits until the engine is told to end the job, long before the request would give it up.
    pub(super) async fn cancelled(&mut self) {
        let cancelled = async { while !matches!(self.seen.recv().await, Some(Seen::Cancelled)) {} };
        let cancelled = timeout(Duration::from_secs(5), cancelled).await;
        cancelled.expect("cancelled at once");
    }

    pub(super) async fn client(&self) -> Client {
        Client::connect(self.at.api).await
    }

    pub(super) async fn console(&self) -> Client {
        Client::connect(self.at.console).await
    }

    pub(super) async fn get(&self, path: &str) -> Response {
        self.client().await.get(path, "").await
    }

    /// Sends bytes of a request that the test writes itself.
    pub(super) async fn send(&self, bytes: impl AsRef<[u8]>) -> Client {
        let mut client = self.client().await;
        client.send(bytes).await;
        client
    }

    /// Sends a request, for the scripted model unless it names another one.
    pub(super) async fn ask(&self, path: &str, body: &Value) -> Client {
        let mut body = body.clone();
        if body["model"].is_null() {
            body["model"] = "scripted".into();
        }
        let mut client = self.client().await;
        client.ask("POST", path, "", body.to_string()).await;
        client
    }

    /// Asks for a chat whose job has reached the engine.
    pub(super) async fn asked(&mut self, body: &Value) -> (Client, RequestId) {
        let client = self.ask(CHAT, body).await;
        (client, self.job().await)
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Response {
        self.ask(path, body).await.response(false).await
    }

    /// The job for a request that is well.
    pub(super) async fn job_of(&mut self, path: &str, body: &Value) -> Job {
        assert_eq!(self.post(path, body).await.status(), 200);
        self.next_job().await
    }

    /// The answer to a request that is well.
    pub(super) async fn told(&self, path: &str, body: &Value) -> Value {
        let response = self.post(path, body).await;
        assert_eq!(response.status(), 200, "{path}: {}", response.body);
        response.json()
    }

    /// Checks a table whose rows have a path, the body of a request, and a part of its answer.
    pub(super) async fn answers(&self, table: &Value) {
        for row in table.as_array().expect("a table") {
            let answer = self.told(row[0].as_str().expect("a path"), &row[1]).await;
            assert!(has(&answer, &row[2]), "{row}: {answer}");
        }
    }

    pub(super) async fn chat(&self, body: &Value) -> Response {
        self.post(CHAT, body).await
    }

    pub(super) fn tell(&self, command: Command) {
        self.system.tell(Message::Gateway(command));
    }
}

/// Whether a value has all fields that its part has.
pub(super) fn has(whole: &Value, part: &Value) -> bool {
    match part {
        Value::Object(fields) => fields.iter().all(|(name, part)| has(&whole[name], part)),
        Value::Array(parts) => {
            let all = whole.as_array().filter(|all| all.len() == parts.len());
            all.is_some_and(|all| all.iter().zip(parts).all(|(whole, part)| has(whole, part)))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => whole == part,
    }
}

pub(super) fn config() -> HttpConfig {
    let any = "127.0.0.1:0".parse().expect("an address");
    HttpConfig {
        public: None,
        has_named_keys: false,
        api: any,
        console: any,
        me: ME,
        boot: BOOT,
        seed: [7; 32],
        version: "1.2.3".to_owned(),
        api_key: None,
        names: Vec::new(),
        origins: Vec::new(),
        conversations: None,
        node: Arc::new(Shown),
        ready: Readiness::not_yet("it starts"),
        limits: HttpLimits::DEFAULT,
    }
}

/// Each peer shows that it is connected to this node and to another one.
#[derive(Debug)]
struct Shown;

impl NodeAccess for Shown {
    fn local_networks(&self) -> Vec<driver_api::LocalNetwork> {
        vec![driver_api::LocalNetwork {
            address: std::net::Ipv4Addr::LOCALHOST,
            prefix: 8,
            router: None,
        }]
    }

    fn connections(&self, peers: &[NodeId]) -> Vec<(NodeId, Links)> {
        let links = [(ME, PathKind::Direct), (NodeId([8; 32]), PathKind::Relayed)];
        let shown = |peer: &NodeId| (*peer, Links::from(links));
        peers.iter().map(shown).collect()
    }
}

/// A chat whose only message is the script for the engine.
pub(super) fn script(script: &str) -> Value {
    serde_json::json!({
        "model": "scripted",
        "messages": [{ "role": "user", "content": script }],
    })
}

/// The same, streamed.
pub(super) fn streamed(text: &str) -> Value {
    let mut body = script(text);
    body["stream"] = Value::Bool(true);
    body
}

/// The lender's store in a home that has no rules and keeps no usage.
struct NoRules(Port);

impl Driver for NoRules {
    fn on_input(&mut self, input: kernel::StepInput) -> Result<(), kernel::Failure> {
        use messages::lender::Input;
        use messages::ports::lending_store::{Command, DayRows, Loaded, Saved};
        let kernel::StepInput::Message(Message::LendingStore(command)) = input else {
            return Ok(());
        };
        let empty = |day| DayRows {
            day,
            rows: Vec::new(),
        };
        self.0.tell(Message::Lender(match command {
            Command::Load { token, days } => Input::Loaded(Box::new(Loaded {
                token,
                rules: Ok(lending::Rules::default()),
                is_unsaved: false,
                days: days.into_iter().map(empty).collect(),
            })),
            Command::Save(save) => Input::Saved(Box::new(Saved {
                token: save.token,
                rules: Ok(()),
                usage: Ok(()),
            })),
            Command::Terms(_) => return Ok(()),
        }));
        Ok(())
    }
}

struct Probes {
    page: Arc<dyn driver_api::server::Page>,
    front: Front,
    seen: mpsc::UnboundedSender<Seen>,
}

impl DriverFactory for Probes {
    fn build(&self, child: &Child, port: Port) -> Result<Box<dyn Driver>, kernel::Failure> {
        Ok(if child.at == Address::Gateway {
            Box::new(HttpGateway::new(
                self.front.clone(),
                Arc::clone(&self.page),
                port,
            ))
        } else if child.at == Address::AccessStore {
            Box::new(driver_api::AccessStore::new(self.front.clone(), port))
        } else if child.at == Address::Observer {
            Box::new(ProbeObserver(port))
        } else if child.at == Address::LendingStore {
            Box::new(NoRules(port))
        } else {
            Box::new(ProbeEngine::new(port, self.seen.clone()))
        })
    }
}
