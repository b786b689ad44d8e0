//! How fast a member copies a model or receives a file, beside plain iroh streams between two
//! processes.

use crate::bare;
use crate::figures::{aim, median, ratio};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use iroh::endpoint::{PortmapperConfig, presets};
use iroh::{Endpoint, EndpointAddr, NetReportConfig, RelayMode};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;
use system_tests::{Folder, Node, json_of, now, out, ticket, until};
use tokio::runtime::Runtime;

const ALPN: &[u8] = b"plain";
const CHUNK: usize = 1 << 20;
/// A small model.
const CHUNKS: usize = 1_024;
const ROUNDS: usize = 5;
const BUILTIN: &[u8] = include_bytes!("../../../runtime/engine/models/model/builtin.gguf");

/// It takes a mesh-node that has llama.cpp.
pub(crate) fn of_model() -> Result<()> {
    let (home, friend) = (Folder::new(), Folder::new());
    let folder = home.path().join("models/hub/org/large");
    fs::create_dir_all(&folder)?;
    let model = folder.join("large.gguf");
    write_model(&model)?;
    let serving = Node::serve(&home, &[]);
    let asking = Node::serve(&friend, &["--join", &ticket(&serving)]);
    asking.wait_for_model("large", true);
    compare(&model, "pull", || {
        let begun = now();
        let said = out(&friend, &["pull", "large"]);
        let took = begun.elapsed();
        ensure!(said.contains("large is downloaded"), "{said}");
        out(&friend, &["rm", "large"]);
        Ok(took)
    })
}

pub(crate) fn of_sent_file() -> Result<()> {
    let (own, sender) = (Folder::new(), Node::serve(&Folder::new(), &[]));
    let file = own.path().join("large");
    write_model(&file)?;
    let receiver = Node::serve(&Folder::new(), &["--join", &ticket(&sender)]);
    sender.wait_for_peers(1);
    compare(&file, "transfers accept", || {
        let id = offer(&sender, &file, &receiver)?;
        let begun = now();
        out(&receiver, &["transfers", "accept", &id]);
        let took = begun.elapsed();
        fs::remove_file(receiver.home.path().join("received/large"))?;
        Ok(took)
    })
}

/// `copy` runs the command once, and returns how long that took.
fn compare(file: &Path, command: &str, copy: impl Fn() -> Result<Duration>) -> Result<()> {
    let megabytes = fs::metadata(file)?.len() as f64 / 1e6;
    let (_sender, at) = bare::run(&["plain-sender", &file.display().to_string()])?;
    let (runtime, folder) = (Runtime::new()?, Folder::new());
    let stream = |target: Option<&Path>| {
        let begun = now();
        let received = runtime.block_on(receive(&at, target));
        received.map(|()| megabytes / begun.elapsed().as_secs_f64())
    };
    let target = folder.path().join("copy");
    let [mut plain, mut files, mut own] = [const { Vec::new() }; 3];
    for _ in 0..ROUNDS {
        plain.push(stream(None)?);
        files.push(stream(Some(&target))?);
        fs::remove_file(&target)?;
        own.push(megabytes / copy()?.as_secs_f64());
    }
    println!("## A copy of {megabytes:.0} MB\n");
    println!("| how | MB/s | `{command}` ÷ this |");
    println!("|---|---|---|");
    let whole = format!("`mesh-node {command}`, from its start to its end");
    for (how, rates) in [
        ("a plain stream from memory, which nobody keeps", &plain),
        (
            "a plain stream from the file to the disk, unchecked",
            &files,
        ),
        (&whole, &own),
    ] {
        let (rate, ratio) = (median(rates), ratio(&own, rates));
        println!("| {how} | {rate:.0} | {ratio:.2} |");
    }
    println!();
    for (source, rates) in [("from memory", &plain), ("of the file", &files)] {
        let target = format!("0.8 of a plain stream {source}");
        aim(&target, ratio(&own, rates) >= 0.8);
    }
    println!();
    Ok(())
}

/// Offers a file, and returns the id under which it has arrived.
fn offer(from: &Node, file: &Path, to: &Node) -> Result<String> {
    let path = file.to_str().context("a path")?;
    out(from, &["send", path, &to.id, "--no-wait"]);
    let newest = || json_of(to, &["transfers"])["transfers"][0].take();
    until("the offer arrives", || newest()["state"] == "offered");
    Ok(newest()["id"].as_str().context("an id")?.to_owned())
}

/// The built-in model with bytes behind its end. Nobody loads it.
fn write_model(path: &Path) -> Result<()> {
    let mut file = File::create(path)?;
    file.write_all(BUILTIN)?;
    for _ in 0..CHUNKS {
        file.write_all(&BUILTIN[..CHUNK])?;
    }
    Ok(file.sync_all()?)
}

async fn endpoint() -> Result<Endpoint> {
    let builder = Endpoint::builder(presets::Minimal)
        .relay_mode(RelayMode::Disabled)
        .clear_address_lookup()
        .portmapper_config(PortmapperConfig::Disabled)
        .net_report_config(NetReportConfig::minimal())
        .alpns(vec![ALPN.to_vec()])
        .clear_ip_transports()
        .bind_addr("127.0.0.1:0")?;
    Ok(builder.bind().await?)
}

/// Sends each connection the file, or as many bytes from memory, until it is killed.
pub(crate) async fn send(path: &str) -> Result<()> {
    let endpoint = endpoint().await?;
    println!("{} {}", endpoint.id(), endpoint.bound_sockets()[0]);
    while let Some(incoming) = endpoint.accept().await {
        let connection = incoming.await?;
        let (mut send, mut question) = connection.accept_bi().await?;
        let is_file = question.read_to_end(1).await? == [1];
        let mut file = File::open(path)?;
        let mut left = usize::try_from(file.metadata()?.len())?;
        while left > 0 {
            let mut chunk = Bytes::from_static(&BUILTIN[..left.min(CHUNK)]);
            if is_file {
                let mut read = Vec::with_capacity(CHUNK);
                (&mut file).take(CHUNK as u64).read_to_end(&mut read)?;
                chunk = read.into();
            }
            left -= chunk.len();
            send.write_chunk(chunk).await?;
        }
        send.finish()?;
        connection.closed().await;
    }
    Ok(())
}

/// Reads one stream, and keeps it in a file if there is one.
async fn receive(sender: &str, path: Option<&Path>) -> Result<()> {
    let (id, at) = sender.trim().split_once(' ').context("an address")?;
    let sender = EndpointAddr::new(id.parse()?).with_ip_addr(at.parse()?);
    let endpoint = endpoint().await?;
    let connection = endpoint.connect(sender, ALPN).await?;
    let (mut question, mut stream) = connection.open_bi().await?;
    question.write_all(&[u8::from(path.is_some())]).await?;
    question.finish()?;
    let mut file = path.map(File::create).transpose()?;
    let mut buffer = vec![0; CHUNK];
    while let Some(count) = stream.read(&mut buffer).await? {
        if let Some(file) = &mut file {
            file.write_all(&buffer[..count])?;
        }
    }
    file.map(|file| file.sync_all()).transpose()?;
    endpoint.close().await;
    Ok(())
}
