//! Sends the traces of requests to a collector, by OTLP.

use crate::StartError;
use host::{Directory, Span, SpanOf};
use messages::{NodeId, TraceContext, Wall};
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks};
use std::borrow::Cow;
use std::time::{Duration, SystemTime};
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Spans of one message to the collector.
const BATCH_MAX: usize = 512;
/// How long spans wait for others.
const BATCH_TIME: Duration = Duration::from_millis(500);
/// How long a stopping node waits for the collector to take the last spans.
const LAST_TIME: Duration = Duration::from_secs(2);

/// Sends traces while the node runs.
#[derive(Debug)]
pub(crate) struct Traces {
    tasks: JoinSet<()>,
    stop: oneshot::Sender<()>,
}

/// Chooses the cryptography of TLS for clients in this process that leave it open.
pub fn install_tls() {
    // Another part of the program may have chosen the same already.
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// What sends traces to the collector at this address, if there is one.
pub(crate) fn exporter(to: Option<&str>, me: NodeId) -> Result<Option<SpanExporter>, StartError> {
    let Some(to) = to else {
        return Ok(None);
    };
    install_tls();
    let exporter = SpanExporter::builder().with_http();
    let mut exporter = match exporter.with_endpoint(endpoint(to)).build() {
        Ok(exporter) => exporter,
        Err(why @ ExporterBuildError::InvalidConfiguration(_)) => {
            // The reason quotes the address, and a service logs this error.
            return Err(StartError::Config(match to.contains(['@', '?']) {
                true => "otlp: this is not a valid URL".to_owned(),
                false => format!("otlp {to}: {why}"),
            }));
        }
        // A system without certificates, for example: the node serves without traces.
        Err(why) => {
            tracing::warn!("otlp: no traces are sent: {why}");
            return Ok(None);
        }
    };
    let resource = Resource::builder_empty()
        .with_service_name("mesh-node")
        .with_attribute(KeyValue::new("service.instance.id", me.to_string()));
    exporter.set_resource(&resource.build());
    Ok(Some(exporter))
}

impl Traces {
    pub(crate) fn begin(exporter: SpanExporter, directory: &Directory) -> Option<Self> {
        let spans = directory.export_spans()?;
        let (stop, stopping) = oneshot::channel();
        let mut tasks = JoinSet::new();
        tasks.spawn(send_all(exporter, spans, stopping));
        Some(Self { tasks, stop })
    }

    /// Sends the last ones.
    pub(crate) async fn end(mut self) {
        drop(self.stop);
        if timeout(LAST_TIME, self.tasks.join_next()).await.is_err() {
            tracing::warn!("the last traces were lost: the collector is too slow");
        }
    }
}

/// The collector's path for traces. People write its address alone.
fn endpoint(to: &str) -> String {
    let to = to.trim().trim_end_matches('/');
    match to.ends_with("/v1/traces") {
        true => to.to_owned(),
        false => format!("{to}/v1/traces"),
    }
}

async fn send_all(
    exporter: SpanExporter,
    mut spans: Receiver<Span>,
    mut stopping: oneshot::Receiver<()>,
) {
    let (mut works, mut is_last) = (true, false);
    let mut batch = Vec::new();
    while !is_last || !spans.is_empty() {
        if !is_last {
            let first = async {
                let _ = spans.recv_many(&mut batch, 1).await;
                sleep(BATCH_TIME).await;
            };
            is_last = tokio::select! {
                () = first => false,
                _ = &mut stopping => true,
            };
        }
        while batch.len() < BATCH_MAX
            && let Ok(span) = spans.try_recv()
        {
            batch.push(span);
        }
        if batch.is_empty() {
            continue;
        }
        let sent = exporter.export(batch.drain(..).map(data).collect()).await;
        match &sent {
            Err(why) if works => tracing::warn!("traces are lost: {why}"),
            Ok(()) if !works => tracing::info!("the collector is accepting traces again"),
            Ok(()) | Err(_) => {}
        }
        works = sent.is_ok();
    }
}

fn data(span: Span) -> SpanData {
    let (name, span_kind) = match span.of {
        SpanOf::Request => ("request", SpanKind::Server),
        SpanOf::Attempt => ("attempt", SpanKind::Client),
        SpanOf::Job => ("job", SpanKind::Server),
    };
    let mut attributes = vec![KeyValue::new("mesh.request", span.request.to_string())];
    if let Some(model) = span.model {
        attributes.push(KeyValue::new("gen_ai.request.model", model));
    }
    if let Some(node) = span.node {
        let key = match span.of {
            SpanOf::Request | SpanOf::Attempt => "mesh.provider",
            SpanOf::Job => "mesh.client",
        };
        attributes.push(KeyValue::new(key, node.to_string()));
    }
    // A sum over them counts each token once.
    let tokens = match span.of {
        SpanOf::Request => Some("gen_ai.usage.output_tokens"),
        SpanOf::Job => Some("mesh.job_tokens"),
        SpanOf::Attempt => None,
    };
    if let Some(key) = tokens.filter(|_| span.tokens > 0) {
        attributes.push(KeyValue::new(key, i64::from(span.tokens)));
    }
    let (trace, id) = ids(&span.id);
    let parent = span.parent.map_or(SpanId::INVALID, |parent| ids(&parent).1);
    SpanData {
        span_context: SpanContext::new(
            trace,
            id,
            TraceFlags::SAMPLED,
            false,
            TraceState::default(),
        ),
        parent_span_id: parent,
        parent_span_is_remote: span.of != SpanOf::Attempt,
        span_kind,
        name: Cow::Borrowed(name),
        start_time: time(span.begin),
        end_time: time(span.end),
        attributes,
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: span.failure.map_or(Status::Unset, Status::error),
        instrumentation_scope: InstrumentationScope::builder("mesh-node").build(),
    }
}

fn ids(context: &TraceContext) -> (TraceId, SpanId) {
    let trace = TraceId::from_hex(&context.trace_id().to_string());
    let span = SpanId::from_hex(&context.parent_id().to_string());
    (
        trace.unwrap_or(TraceId::INVALID),
        span.unwrap_or(SpanId::INVALID),
    )
}

fn time(at: Wall) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_micros(at.0)
}
