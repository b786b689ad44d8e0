//! How fast a member copies a model or receives a file, beside plain iroh streams between two
//! processes. It takes a mesh-node that has llama.cpp.

use crate::bare;
use crate::figures::{aim, median, ratio};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use iroh::endpoint::{PortmapperConfig, presets};
use iroh::{Endpoint, EndpointAddr, NetReportConfig, RelayMode};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;
use system_tests::{Folder, Node, json_of, now, out, ticket, until};
use tokio::runtime::Runtime;

const ALPN: &[u8] = b"plain";
const CHUNK: usize = 1 << 20;
/// A small model.
const CHUNKS: usize = 1_024;
const ROUNDS: usize = 5;
const BUILTIN: &[u8] = include_bytes!("../../../runtime/drivers/llama/model/builtin.gguf");

pub(crate) fn measure() -> Result<()> {
    let (home, friend) = (Folder::new(), Folder::new());
    let folder = home.path().join("models/hub/org/large");
    fs::create_dir_all(&folder)?;
    let model = folder.join("large.gguf");
    write_model(&model)?;
    let megabytes = fs::metadata(&model)?.len() as f64 / 1e6;
    let serving = Node::serve(&home, &[]);
    let asking = Node::serve(&friend, &["--join", &ticket(&serving)]);
    asking.wait_for_model("large", true);
    let (_sender, at) = bare::run(&["plain-sender", &model.display().to_string()])?;
    let runtime = Runtime::new()?;
    let copy = friend.path().join("copy");
    let rate = |work: &dyn Fn() -> Result<()>| {
        let begun = now();
        work().map(|()| megabytes / begun.elapsed().as_secs_f64())
    };
    let [mut plain, mut files, mut pulled, mut sent] = [const { Vec::new() }; 4];
    for _ in 0..ROUNDS {
        plain.push(rate(&|| runtime.block_on(receive(&at, None)))?);
        files.push(rate(&|| runtime.block_on(receive(&at, Some(&copy))))?);
        fs::remove_file(&copy)?;
        pulled.push(rate(&|| {
            let said = out(&friend, &["pull", "large"]);
            ensure!(said.contains("large is downloaded"), "{said}");
            Ok(())
        })?);
        out(&friend, &["rm", "large"]);
        let id = offer(&serving, &model, &asking)?;
        sent.push(rate(&|| {
            out(&friend, &["transfers", "accept", &id]);
            Ok(())
        })?);
        fs::remove_file(friend.path().join("received/large.gguf"))?;
    }
    println!("## A copy of {megabytes:.0} MB\n");
    println!("| how | MB/s | `pull` ÷ this |");
    println!("|---|---|---|");
    for (how, rates) in [
        ("a plain stream from memory, which nobody keeps", &plain),
        (
            "a plain stream from the file to the disk, unchecked",
            &files,
        ),
        ("`mesh-node pull`, from its start to its end", &pulled),
        ("`mesh-node transfers accept`, likewise", &sent),
    ] {
        let (rate, ratio) = (median(rates), ratio(&pulled, rates));
        println!("| {how} | {rate:.0} | {ratio:.2} |");
    }
    println!();
    aim(
        "0.8 of a plain stream from memory",
        ratio(&pulled, &plain) >= 0.8,
    );
    aim(
        "0.8 of a plain stream of the file",
        ratio(&pulled, &files) >= 0.8,
    );
    let of_plain = ratio(&sent, &files);
    aim(
        &format!("a sent file has 0.8 of that stream ({of_plain:.2})"),
        of_plain >= 0.8,
    );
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
