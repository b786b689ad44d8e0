//! Routes together with their descriptions, so that the OpenAPI document lists what is served.

use crate::api::Listener;
use crate::error::ErrorBody;
use crate::front::Side;
use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, on};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

/// Declares reply types whose fields are computed from the arguments of `new`. The value and the
/// schema come from the same line, so they cannot differ.
#[macro_export]
macro_rules! replies {
    ($($(#[$doc:meta])* $vis:vis struct $name:ident($($argument:tt)*) {
        $($(#[$attribute:meta])* $field:ident: $type:ty = $value:expr,)*
    })*) => {$(
        $(#[$doc])*
        #[derive(serde::Serialize, schemars::JsonSchema)]
        $vis struct $name {
            $($(#[$attribute])* $field: $type,)*
        }

        impl $name {
            /// Builds the reply.
            $vis fn new($($argument)*) -> Self {
                Self { $($field: $value,)* }
            }
        }
    )*};
}

/// The reply to a change that has no other result.
#[derive(Debug, serde::Serialize, JsonSchema)]
pub struct Acknowledgement {
    /// Whether the change was made.
    pub done: bool,
}

type MakeSchema = fn(&mut SchemaGenerator) -> Schema;

const JSON: &str = "application/json";

/// A router, and the description of each of its operations.
#[derive(Debug, Default)]
pub struct Api {
    pub(crate) router: Router<Listener>,
    operations: Vec<Operation>,
}

#[derive(Debug)]
struct Operation {
    method: String,
    path: String,
    summary: &'static str,
    query: Vec<&'static str>,
    /// By media type. Only JSON has a schema: for lines of JSON, that of one line.
    body: Vec<(&'static str, Option<MakeSchema>)>,
    replies: Vec<(u16, &'static str, Option<MakeSchema>)>,
    /// Who may use it, unless it is open to everybody.
    access: Option<&'static str>,
}

impl Api {
    /// Adds an operation such as `GET /api/mesh`. The calls after this one describe it.
    #[must_use]
    pub fn route<T: 'static>(
        mut self,
        line: &str,
        summary: &'static str,
        handler: impl Handler<T, Listener>,
    ) -> Self {
        let (method, target) = line.split_once(' ').unwrap_or_default();
        let filter = method
            .parse::<Method>()
            .ok()
            .and_then(|it| MethodFilter::try_from(it).ok());
        assert!(filter.is_some(), "the route {line} has no method");
        self.router = self
            .router
            .route(target, on(filter.unwrap_or(MethodFilter::GET), handler));
        self.operations.push(Operation {
            method: method.to_lowercase(),
            path: target.replace("{*", "{"),
            summary,
            query: Vec::new(),
            body: Vec::new(),
            replies: Vec::new(),
            access: None,
        });
        self
    }

    fn describe(mut self, change: impl FnOnce(&mut Operation)) -> Self {
        self.operations.last_mut().map(change);
        self
    }

    /// It takes this optional parameter in its query.
    #[must_use]
    pub fn query(self, name: &'static str) -> Self {
        self.describe(|it| it.query.push(name))
    }

    /// Its handler requires a login or the API key, although the port is open to clients.
    #[must_use]
    pub fn for_owner(self) -> Self {
        self.describe(|it| it.access = Some("owner"))
    }

    /// It takes this JSON body.
    #[must_use]
    pub fn body<T: JsonSchema>(self) -> Self {
        self.describe(|it| {
            it.body
                .push((JSON, Some(SchemaGenerator::subschema_for::<T>)))
        })
    }

    /// It takes a body of this media type.
    #[must_use]
    pub fn upload(self, kind: &'static str) -> Self {
        self.describe(|it| it.body.push((kind, None)))
    }

    /// It replies with this JSON.
    #[must_use]
    pub fn reply<T: JsonSchema>(self) -> Self {
        self.reply_as::<T>(200, JSON)
    }

    /// It replies with lines of this JSON.
    #[must_use]
    pub fn lines<T: JsonSchema>(self) -> Self {
        self.reply_as::<T>(200, "application/x-ndjson")
    }

    /// It may reply with this status and media type.
    #[must_use]
    pub fn reply_as<T: JsonSchema>(self, status: u16, kind: &'static str) -> Self {
        self.describe(|it| {
            it.replies
                .push((status, kind, Some(SchemaGenerator::subschema_for::<T>)))
        })
    }

    /// It may reply with a body of this media type.
    #[must_use]
    pub fn download(self, kind: &'static str) -> Self {
        self.describe(|it| it.replies.push((200, kind, None)))
    }

    /// Adds the routes of another one.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        self.operations.extend(other.operations);
        Self {
            router: self.router.merge(other.router),
            ..self
        }
    }

    /// Adds the routes of another one below a path.
    #[must_use]
    pub fn nest(mut self, prefix: &str, mut other: Self) -> Self {
        other
            .operations
            .iter_mut()
            .for_each(|it| it.path.insert_str(0, prefix));
        self.operations.extend(other.operations);
        Self {
            router: self.router.nest(prefix, other.router),
            ..self
        }
    }

    /// Changes the router alone: for layers, and for what is no operation, such as a page's files.
    #[must_use]
    pub fn map(self, change: impl FnOnce(Router<Listener>) -> Router<Listener>) -> Self {
        Self {
            router: change(self.router),
            ..self
        }
    }

    /// Records who may use these operations, unless a stricter guard is recorded already.
    pub(crate) fn restricted(mut self, access: &'static str) -> Self {
        self.operations
            .iter_mut()
            .for_each(|it| _ = it.access.get_or_insert(access));
        self
    }

    /// The OpenAPI 3.1 document.
    pub(crate) fn document(&self, side: Side) -> Value {
        let settings = SchemaSettings::draft2020_12()
            .with(|it| it.definitions_path = "/components/schemas".into());
        let mut replies = settings.clone().for_serialize().into_generator();
        // A type has other required fields in a request, so those schemas get no names.
        let mut requests = settings
            .with(|it| it.inline_subschemas = true)
            .into_generator();
        let mut paths = json!({});
        for operation in &self.operations {
            paths[&operation.path][&operation.method] =
                operation.json(side, &mut requests, &mut replies);
        }
        json!({
            "openapi": "3.1.0",
            "info": { "title": "mesh-node", "version": env!("CARGO_PKG_VERSION") },
            "paths": paths,
            "components": {
                "schemas": replies.take_definitions(true),
                "securitySchemes": { "key": { "type": "http", "scheme": "bearer" } },
            },
        })
    }
}

impl Operation {
    fn json(
        &self,
        side: Side,
        requests: &mut SchemaGenerator,
        replies: &mut SchemaGenerator,
    ) -> Value {
        let in_path = self
            .path
            .split('/')
            .filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'));
        let parameters = in_path
            .map(|it| (it, "path"))
            .chain(self.query.iter().map(|it| (*it, "query")));
        let parameters = parameters.map(|(name, at)| {
            let schema = json!({ "type": "string" });
            json!({ "name": name, "in": at, "required": at == "path", "schema": schema })
        });
        let error = media(JSON, Some(ErrorBody::schema_at(side, &self.path)), replies);
        let mut json = json!({
            "summary": self.summary,
            "parameters": Vec::from_iter(parameters),
            "responses": { "default": { "description": "An error.", "content": { JSON: error } } },
        });
        for (kind, schema) in &self.body {
            json["requestBody"]["required"] = true.into();
            json["requestBody"]["content"][kind] = media(kind, *schema, requests);
        }
        for (status, kind, schema) in &self.replies {
            let response = &mut json["responses"][status.to_string()];
            response["description"] = self.summary.into();
            response["content"][kind] = media(kind, *schema, replies);
        }
        if let Some(access) = self.access {
            (json["tags"], json["security"]) = (json!([access]), json!([{ "key": [] }]));
        }
        json
    }
}

/// OpenAPI 3.1 cannot describe the items of a stream, so an extension holds their schema.
fn media(kind: &str, schema: Option<MakeSchema>, generator: &mut SchemaGenerator) -> Value {
    let key = if kind == JSON {
        "schema"
    } else {
        "x-item-schema"
    };
    Map::from_iter(schema.map(|make| (key.to_owned(), make(generator).into()))).into()
}
