//! Hosts, origins and keys on both ports, and the files of the pages.

use super::client::Client;
use super::{CHAT, Stage, script};
use driver_api::ApiKey;

const FOREIGN_HOST: &str = "403 invalid_host as permission_error";
const FOREIGN_ORIGIN: &str = "403 invalid_origin as permission_error";
/// A name of this computer in a container.
const DOCKER: &str = "Host: host.docker.internal:9337";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_of_a_site_that_a_user_let_in_may_call_the_api_and_no_other() {
    let site = "http://localhost.example:3000";
    let sites = [site, "http://site.example:80", "https://site.example:443"];
    let stage = Stage::with(|config| {
        config.origins = sites.map(str::to_owned).to_vec();
        config.api_key = ApiKey::new("secret").ok();
    })
    .await;
    let mut client = stage.client().await;
    // A browser sends the preflight without the key, and then the request with it.
    let known = "Authorization: Bearer secret";
    let headers = "authorization,content-type";
    let asks = format!(
        "{DOCKER}\nOrigin: {site}\nAccess-Control-Request-Method: POST\n\
         Access-Control-Request-Headers: {headers}"
    );
    let preflight = client.request("OPTIONS", CHAT, &asks, "").await;
    assert_eq!((preflight.status(), preflight.body.len()), (200, 0));
    for (name, value) in [
        ("access-control-allow-origin", site),
        ("access-control-allow-methods", "POST"),
        ("access-control-allow-headers", headers),
        ("vary", "origin"),
    ] {
        assert_eq!(preflight.header(name), Some(value), "{name}");
    }
    for (path, site, status) in [
        ("/v1/models", site, 200),
        ("/v1/models/none", site, 404),
        // Browsers leave the usual port out.
        ("/v1/models", "http://site.example", 200),
        ("/v1/models", "https://site.example", 200),
    ] {
        let headers = format!("{known}\nOrigin: {site}");
        let response = client.get(path, &headers).await;
        let allowed = response.header("access-control-allow-origin");
        assert_eq!((response.status(), allowed), (status, Some(site)));
    }
    let (own, other) = ("http://localhost:3000", "http://localhost.example:3001");
    for (method, headers, origin, wanted) in [
        ("GET", known, own, "200"),
        ("OPTIONS", "", own, "405 method_not_allowed"),
        ("GET", known, other, FOREIGN_ORIGIN),
        ("OPTIONS", "", other, FOREIGN_ORIGIN),
    ] {
        let headers = format!("Origin: {origin}\n{headers}");
        let response = client.request(method, "/v1/models", &headers, "").await;
        response.is(wanted);
        let mut names = response.head.names();
        assert!(!names.any(|name| name.starts_with("access-control-")));
        let is_told = response.body.contains("another site can call it");
        assert_eq!(is_told, response.status() == 405);
    }
    let headers = format!("Origin: {site}");
    let response = stage.console().await.get("/api/status", &headers).await;
    response.is(FOREIGN_ORIGIN);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_host_or_origin_is_refused() {
    let stage = Stage::with(|config| config.names = vec!["node.lan".to_owned()]).await;
    let port = stage.at.api.port();
    let own = format!("localhost LOCALHOST. 127.0.0.1:{port} [::1]:{port} node.lan:80 Node.LAN");
    let mut client = stage.client().await;
    for host in own.split(' ') {
        let headers = format!("Host: {host}\nOrigin: http://{host}");
        client.get("/v1/models", &headers).await.is("200");
    }
    let foreign = "evil.example localhost.evil.example 127.0.0.1.evil.example 192.168.1.1 \
                   evil@localhost localhost:80:80 localhost:x :80 [::1 [::2]";
    for host in foreign.split(' ').chain([""]) {
        let response = client.get("/health", &format!("Host: {host}")).await;
        response.is(FOREIGN_HOST);
        let origin = format!("Origin: http://{host}");
        client.get("/v1/models", &origin).await.is(FOREIGN_ORIGIN);
    }
    for origin in ["Origin: null", "Origin: localhost"] {
        client.get("/v1/models", origin).await.is(FOREIGN_ORIGIN);
    }
    // A name may be made to lead anywhere, and the management port asks for no key.
    let mut console = stage.console().await;
    let response = console.get("/api/status", "Host: node.lan").await;
    response.is(FOREIGN_HOST);
    let absolute = client.get("http://evil.example/v1/models", "").await;
    absolute.is(FOREIGN_HOST);
    let twice = "Host: localhost\nHost: localhost";
    client.get("/health", twice).await.is("400 invalid_host");
    // Only the first version of HTTP does without a host.
    for (version, wanted) in [("1.0", "200"), ("1.1", "400 invalid_host")] {
        let asks = format!("GET /health HTTP/{version}\r\n\r\n");
        stage.send(asks).await.response(false).await.is(wanted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_wanted_once_there_is_one() {
    let key = ApiKey::new(" secret-1\n").expect("a key");
    let stage = Stage::with(|config| config.api_key = Some(key)).await;
    let body = script("say x").to_string();
    let mut client = stage.client().await;
    for headers in [
        "",
        "Authorization: Bearer secret-2",
        "Authorization: Bearer secret-1x",
        "Authorization: Basic secret-1",
        "Authorization: Bearer ",
        "x-api-key: no",
    ] {
        for path in [CHAT, "/v1/models", "/none"] {
            let response = client.get(path, headers).await;
            response.is("401 invalid_api_key");
            assert_eq!(response.header("www-authenticate"), Some("Bearer"));
            assert_eq!(response.header("allow"), None);
        }
        let headers = format!("{DOCKER}\n{headers}");
        client.get("/v1/models", &headers).await.is(FOREIGN_HOST);
    }
    for known in [
        "Authorization: bearer secret-1",
        "x-api-key: secret-1",
        "Authorization: Bearer own\nx-api-key: secret-1",
        "Authorization: Bearer secret-1\nx-api-key: own",
    ] {
        client.request("POST", CHAT, known, &body).await.is("200");
        // Who knows the key may call the node by any name.
        let headers = format!("{DOCKER}\n{known}");
        client.get("/v1/models", &headers).await.is("200");
    }
    for open in ["/health", "/chat"] {
        client.get(open, "").await.is("200");
    }
    assert!(ApiKey::new(" \n").is_err() && ApiKey::new("two words").is_err());
    assert_eq!(format!("{key:?}"), "ApiKey");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_page_has_all_its_parts_here_and_may_load_no_others() {
    let stage = Stage::new().await;
    for (at, path, folder) in [
        (stage.at.api, "/chat", "chat"),
        (stage.at.console, "/", "console"),
    ] {
        let mut client = Client::connect(at).await;
        let page = client.get(path, "").await;
        let named = page.body.split('"').filter(|text| text.contains("/page."));
        let parts = ["page.css", "page.js"].map(|part| format!("{folder}/{part}"));
        assert_eq!(named.collect::<Vec<_>>(), parts);
        let [css, js] = &parts;
        for (part, kind) in [(path, "html"), (css, "css"), (js, "javascript")] {
            let part = client
                .get(&format!("/{}", part.trim_start_matches('/')), "")
                .await;
            let of = part.header("content-type").unwrap();
            assert!(part.status() == 200 && of.starts_with(&format!("text/{kind}")));
            let policy = part.header("content-security-policy").unwrap();
            let strict = "default-src 'none'; script-src 'self'";
            assert!(policy.starts_with(strict), "{policy}");
        }
        let foreign = client.get(path, "Host: evil.example").await;
        foreign.is(FOREIGN_HOST);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_work_below_a_path_of_another_server() {
    let stage = Stage::new().await;
    let page = stage.get("/chat").await.body;
    assert!(page.contains("\"chat/page.js\""), "{page}");
    let moved = stage.get("/chat/").await;
    assert_eq!(
        (moved.status(), moved.header("location")),
        (308, Some("../chat"))
    );
    let pages = [page, stage.console().await.get("/", "").await.body];
    let scripts = ["chat", "console"].map(|page| format!("/{page}/page.js"));
    let [chat, console] = &scripts;
    let scripts = [
        stage.get(chat).await,
        stage.console().await.get(console, "").await,
    ];
    for text in pages.into_iter().chain(scripts.map(|script| script.body)) {
        for root in ["=\"/", "call(\"/", "call(`/", "fetch(\"/"] {
            assert!(!text.contains(root), "{root}: a path from the root");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restriction_is_not_acknowledged_while_the_turns_cannot_be_asked() {
    let (stage, path) = (Stage::new().await, "/chat/turns/00000000000000a1/narrow");
    let headers = format!(
        "Content-Type: application/json\nX-Mesh-Browser: {}",
        "0".repeat(32)
    );
    let mut client = stage.client().await;
    let answer = client
        .request("POST", path, &headers, r#"{"only":"mine"}"#)
        .await;
    assert_eq!(answer.status(), 503, "{}", answer.body);
}
