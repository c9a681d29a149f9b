//! Routes, URLs and answers of proxies, from tables.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

fn read(through: Option<&str>, direct: Option<&str>, variables: &str) -> OutboundProxy {
    let variable =
        |name: &str| variables.split(';').find_map(|pair| pair.strip_prefix(&format!("{name}="))).map(Into::into);
    OutboundProxy::new(through, direct, variable).unwrap().unwrap_or_default()
}

fn tls(host: &str) -> EgressTarget<'_> {
    EgressTarget { secure: true, host, port: 443 }
}

#[test]
fn the_variables_are_defaults_of_the_keys() {
    // The proxy's host for https://a.test, http://a.test and https://localhost.
    for (through, direct, variables, expected) in [
        (None, None, "", ["", "", ""]),
        (None, None, "HTTPS_PROXY=http://s:1", ["s", "", ""]),
        (None, None, "https_proxy=s:1;http_proxy=p:1", ["s", "p", ""]),
        (None, None, "HTTP_PROXY=upper:1;http_proxy=lower:1", ["", "upper", ""]),
        (None, None, "HTTPS_PROXY=;https_proxy=lower:1", ["lower", "", ""]),
        (None, None, "HTTPS_PROXY=s:1;no_proxy=a.test", ["", "", ""]),
        (None, Some("b.test"), "HTTPS_PROXY=s:1;NO_PROXY=a.test", ["s", "", ""]),
        (None, None, "HTTPS_PROXY=socks5://s:1;HTTP_PROXY=p:1", ["", "p", ""]),
        (Some("http://key:1"), None, "HTTPS_PROXY=s:1", ["key", "key", "key"]),
        (Some("http://key:1"), None, "NO_PROXY=.test", ["", "", "key"]),
        (Some(""), None, "HTTPS_PROXY=s:1;HTTP_PROXY=p:1", ["", "", ""]),
    ] {
        let proxy = read(through, direct, variables);
        let targets = [tls("a.test"), EgressTarget { secure: false, ..tls("a.test") }, tls("localhost")];
        let hosts = targets.map(|to| proxy.server_for(to).map_or("", |server| server.address().host));
        assert_eq!(hosts, expected, "{through:?} {direct:?} {variables}");
        assert_eq!(proxy.ignored.len(), usize::from(variables.contains("socks5")));
    }
}

#[test]
fn exceptions_are_read_as_other_programs_read_them() {
    for (list, host, is_direct) in [
        ("a.test", "a.test", true),
        ("a.test", "B.A.test.", true),
        ("a.test", "ba.test", false),
        (".test", "a.test", true),
        ("x, *.TEST", "a.test", true),
        ("x a.test", "a.test", true),
        ("*", "10.1.1.1", true),
        ("a.test:443", "a.test", true),
        ("a.test:5000", "a.test", false),
        ("10.0.0.0/8", "10.1.1.1", true),
        ("10.1.1.1:443", "10.1.1.1", true),
        ("1.1", "10.1.1.1", false),
        ("fd00::/8", "fd00::7", true),
        ("fd00::443", "fd00::443", true),
        ("[fd00::7]", "fd00::7", true),
        ("[fd00::7]:443", "fd00::7", true),
        ("[fd00::7]:80", "fd00::7", false),
        (",.,", "a.test", false),
    ] {
        assert_eq!(read(Some("http://p"), Some(list), "").server_for(tls(host)).is_none(), is_direct, "{list}: {host}");
    }
}

#[tokio::test]
async fn a_proxy_is_not_given_a_host_with_a_closed_address() {
    let proxy = read(Some("http://p"), Some("192.168.0.0/16"), "");
    // Proxied without, and with, the private networks.
    for (host, addresses, expected) in [
        ("a.test", "", [true, true]),
        ("a.test", "1.1.1.1", [true, true]),
        ("a.test", "10.0.0.1", [false, true]),
        ("a.test", "1.1.1.1 100.64.0.1", [false, true]),
        ("a.test", "1.1.1.1 169.254.7.7", [false, false]),
        ("a.test", "192.168.0.1", [false, false]),
        ("198.18.0.1", "", [false, true]),
        ("169.254.7.7", "", [false, false]),
    ] {
        for (networks, expected) in [&[][..], &AddressBlock::PRIVATE[..]].into_iter().zip(expected) {
            let lookup = async { addresses.split_whitespace().map(|address| address.parse().unwrap()).collect() };
            assert_eq!(
                proxy.checked_server_for(tls(host), networks, lookup).await.is_some(),
                expected,
                "{host} {addresses}"
            );
        }
    }
}

#[test]
fn a_login_is_sent_and_never_shown() {
    for (url, shown, login) in [
        ("http://ann:s3cret@p:3128/", "http://p:3128", "ann:s3cret"),
        ("ann:s3cret@p", "http://p:80", "ann:s3cret"),
        ("HTTPS://CORP%5Cann:s3cret%40%25@[fd00::1]", "https://[fd00::1]:443", "CORP\\ann:s3cret@%"),
        ("ann@corp:s3cret/#?://@p:1", "http://p:1", "ann@corp:s3cret/#?://"),
        ("http://s3cret@p:1", "http://p:1", "s3cret:"),
    ] {
        let server = ProxyServer::parse(url, "http").unwrap();
        let mut request = Request::get("/v2/?n=1").header("host", "a.test:5000").body(()).unwrap();
        server.forward(&mut request);
        assert_eq!(
            (server.to_string().as_str(), request.uri().to_string().as_str()),
            (shown, "http://a.test:5000/v2/?n=1")
        );
        assert_eq!(request.headers()["proxy-authorization"], format!("Basic {}", BASE64_STANDARD.encode(login)));
        let printed = format!("{server:?} {request:?} {}", without_login(url));
        assert!(!printed.contains("s3cret") && !printed.contains("Basic"), "{printed}");
    }
    for wrong in [
        "socks5://ann:s3cret@p:1",
        "http://ann:s3cret",
        "http://p:0",
        "http://p:",
        "http://p/x.pac",
        "http://:1",
        "a b",
    ] {
        assert_eq!(OutboundProxy::new(Some(wrong), None, |_| None), Err(ProxyUrlError), "{wrong}");
        let proxy = read(None, None, &format!("HTTPS_PROXY={wrong}"));
        assert!(
            proxy.https.is_none() && proxy.ignored.len() == 1 && !format!("{proxy:?}").contains("s3cret"),
            "{wrong}"
        );
    }
}

#[tokio::test]
async fn each_answer_to_connect_is_a_tunnel_or_a_named_failure() {
    let endless = "x".repeat(9000);
    for (answer, expected) in [
        ("HTTP/1.0 200 Connection established\r\nVia: p\r\n\r\nfirst bytes", "first bytes"),
        ("HTTP/1.1 407 Login\r\n\r\n", "refuses the login"),
        ("HTTP/1.1 403 No\r\n\r\n", "did not open a tunnel to [fd00::7]:443 (403 Forbidden)"),
        ("SSH-2.0 200\r\n\r\n", "it is not HTTP"),
        ("HTTP/1.1 200", "gave no valid answer"),
        (endless.as_str(), "too long"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let server = ProxyServer::parse(&format!("ann:secret@{at}"), "http").unwrap();
        let proxy = async {
            let (mut stream, mut asked) = (listener.accept().await.unwrap().0, vec![0; 1024]);
            let length = stream.read(&mut asked).await.unwrap();
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&asked[..length]).into_owned()
        };
        let client = async {
            let mut said = String::new();
            match server.enter(TcpStream::connect(at).await.unwrap(), tls("fd00::7")).await {
                Ok(mut tunnel) => assert!(tunnel.read_to_string(&mut said).await.is_ok()),
                Err(error) => {
                    said = ProxyFailure::of(&error).unwrap().to_string();
                    assert!(said.starts_with(&format!("the proxy http://{at} ")), "{said}");
                }
            }
            said
        };
        let (asked, said) = tokio::join!(proxy, client);
        assert!(
            asked.starts_with("CONNECT [fd00::7]:443 HTTP/1.1\r\n") && asked.contains("Basic YW5uOnNlY3JldA==\r\n"),
            "{asked}"
        );
        assert!(said.contains(expected), "{said}");
    }
}
