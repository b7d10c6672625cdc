"""Synapse, the Matrix server: two users in a room send, receive and search messages. It neither
federates nor reports statistics.
"""

import json
from urllib.parse import quote

from processes import Failure, free_port, started, tail
from programs.program import PythonProgram, expect
from programs.web import Client
from servers import LOOPBACK

API = "/_matrix/client/v3"
CONFIGURATION = "homeserver.yaml"
MESSAGES = ("The ferries leave at noon", "Bring a warm coat", "One ferry was cancelled")


class Synapse(PythonProgram):
    name = "synapse"
    pins = ("matrix-synapse==1.167.1", "psycopg2-binary==2.9.13")
    database_options = "TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'"

    def prepare(self) -> None:
        self.port = free_port()
        database = self.database
        connection = {
            "host": database.host,
            "port": database.port,
            "user": database.user,
            "password": database.password,
            "dbname": database.name,
        }
        configuration = {
            "server_name": "localhost",
            "listeners": [
                {
                    "port": self.port,
                    "bind_addresses": [LOOPBACK],
                    "type": "http",
                    "resources": [{"names": ["client"]}],
                }
            ],
            "database": {"name": "psycopg2", "args": connection},
            "signing_key_path": str(self.folder / "signing.key"),
            "media_store_path": str(self.folder / "media"),
            "macaroon_secret_key": "not a secret",
            "enable_registration": True,
            "enable_registration_without_verification": True,
            "bcrypt_rounds": 4,
            "report_stats": False,
            "trusted_key_servers": [],
            "federation_domain_whitelist": [],
            "send_federation": False,
        }
        # JSON is YAML.
        (self.folder / CONFIGURATION).write_text(json.dumps(configuration))
        self.run("synapse_homeserver", "--config-path", CONFIGURATION, "--generate-keys")

    def migrate(self) -> None:
        self.run(
            "update_synapse_database",
            "--database-config",
            CONFIGURATION,
            "--run-background-updates",
        )
        expect(
            "unfinished background updates",
            self.database.sql("SELECT update_name FROM background_updates"),
            [],
        )

    def work(self) -> None:
        command = [self.executable("synapse_homeserver"), "--config-path", CONFIGURATION]
        with started(
            command, self.folder / "server.log", folder=self.folder, variables=self.variables
        ) as server:
            server.wait_until(
                "Synapse", lambda: Client(self.port).answers("/_matrix/client/versions")
            )
            try:
                self.converse()
            except Failure as failure:
                raise Failure(
                    f"{failure}\n{database_errors(server.output()) or tail(server.output())}"
                ) from failure
            if errors := database_errors(server.output()):
                raise Failure(f"Synapse logged errors of the database:\n{errors}")

    def converse(self) -> None:
        ann, bob = self.register("ann"), self.register("bob")
        room_id = ann.request(
            "POST", f"{API}/createRoom", {"name": "Harbour", "preset": "public_chat"}
        )["room_id"]
        room = f"{API}/rooms/{quote(room_id)}"
        bob.request("POST", f"{room}/join", {})
        for number, text in enumerate(MESSAGES):
            ann.request(
                "PUT", f"{room}/send/m.room.message/{number}", {"msgtype": "m.text", "body": text}
            )
        events = bob.request("GET", f"{API}/sync")["rooms"]["join"][room_id]["timeline"]["events"]
        expect(
            "received messages",
            tuple(
                event["content"]["body"] for event in events if event["type"] == "m.room.message"
            ),
            MESSAGES,
        )
        for order in ("rank", "recent"):
            search = {
                "search_categories": {"room_events": {"search_term": "ferry", "order_by": order}}
            }
            results = bob.request("POST", f"{API}/search", search)["search_categories"][
                "room_events"
            ]["results"]
            expect(
                f"messages found by {order}",
                {found["result"]["content"]["body"] for found in results},
                {MESSAGES[0], MESSAGES[2]},
            )

    def register(self, user: str) -> Client:
        account = {"username": user, "password": "not a secret", "auth": {"type": "m.login.dummy"}}
        return Client(
            self.port, Client(self.port).request("POST", f"{API}/register", account)["access_token"]
        )


def database_errors(log: str) -> str:
    """The logged exceptions. Synapse retries serialization failures without logging them."""
    return tail("\n".join(line for line in log.splitlines() if line.startswith("psycopg2.")))
