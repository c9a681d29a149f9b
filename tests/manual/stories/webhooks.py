"""A webhook reaches a receiver that checks its signature, events are listed, and the audit log reaches rsyslog."""

from kit import images, nodes
from kit.world import World, story

RECEIVER = """
from http.server import BaseHTTPRequestHandler, HTTPServer

class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        genuine = is_genuine(open("/etc/signing-secret").read(), self.headers, body)
        print("genuine" if genuine else "forged", body.decode(), flush=True)
        self.send_response(204 if genuine else 401)
        self.end_headers()

server = HTTPServer(("", 8080), Receiver)
print("listening", flush=True)
server.serve_forever()
"""

RSYSLOG = """
module(load="imtcp")
input(type="imtcp" port="10514")
action(type="omfile" file="/var/audit.log")
"""


@story("docs/how-to/webhooks.md")
def webhooks(world: World) -> None:
    box = nodes.serve(world.machine("box", address="10.20.0.2"))
    ci = world.machine("ci.internal", address="10.20.0.3")
    box.run("portolan project create shop")
    box.type_block("create deploy")
    ci.write("/etc/signing-secret", str(box.read("signing-secret")))
    ci.write("receiver.py", world.page.file("is_genuine") + RECEIVER)
    receiver = ci.start("python3 receiver.py")
    receiver.prints("listening")
    assert not box.succeeds("portolan webhook test deploy --project shop")
    box.type("webhook_allowed_networks")
    box.type("test deploy").has("204")

    images.push(box, "shop/till:v1")
    receiver.prints("genuine .*shop/till:v1")
    box.eventually("portolan webhook log deploy --project shop | grep Success")
    box.type("webhook list").has("ok")
    box.type("log deploy").has("shop/till:v1")

    box.write("webhooks.yaml", world.page.file("event_types"))
    box.type("portolan apply", confirm=True)
    box.type("--type push").has("shop/till:v1")
    follower = box.start(world.page.command("--follow"))
    follower.prints("following")
    images.push(box, "shop/till:v2")
    follower.prints('"tags":\\["v2"\\]')
    receiver.prints("genuine .*shop/till:v2")

    ci.write("/etc/rsyslog.conf", RSYSLOG)
    ci.start("rsyslogd -n -i NONE")
    box.type("audit_log_forward_endpoint")
    ci.eventually("grep audit_log_forward_endpoint /var/audit.log")
