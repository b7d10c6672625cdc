"""A client of the HTTP interfaces that programs serve on loopback."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from dataclasses import dataclass
from typing import Any

from processes import Failure
from servers import LOOPBACK

REQUEST_SECONDS_MAX = 120
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclass(frozen=True)
class Client:
    port: int
    token: str = ""

    def request(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.text(method, path, body))

    def text(self, method: str, path: str, body: object = None) -> str:
        headers = {
            "Content-Type": "application/json",
            **({"Authorization": f"Bearer {self.token}"} if self.token else {}),
        }
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            f"http://{LOOPBACK}:{self.port}{path}", data, headers, method=method
        )
        try:
            with WITHOUT_PROXY.open(request, timeout=REQUEST_SECONDS_MAX) as response:
                return response.read().decode()
        except urllib.error.HTTPError as error:
            raise Failure(
                f"{method} {path}: {error}: {error.read().decode(errors='replace')}"
            ) from error
        except OSError as error:
            raise Failure(f"{method} {path}: {error}") from error

    def answers(self, path: str) -> bool:
        try:
            self.text("GET", path)
        except Failure:
            return False
        return True
