"""A fake EKS Pod Identity agent, which runs in a pod.

A caller whose token names the expected ServiceAccount receives the S3 keys from the agent's environment. The
token's signature is not verified. Arguments: PORT SERVICE_ACCOUNT.
"""

import base64
import json
import os
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer


class Handler(BaseHTTPRequestHandler):
    """An HTTP handler that returns the S3 keys to the expected ServiceAccount, and 403 to any other caller."""

    def do_GET(self) -> None:
        claims = self.headers["Authorization"].split(".")[1]
        subject = json.loads(base64.urlsafe_b64decode(claims + "=="))["sub"]
        allowed = subject.endswith(f":{sys.argv[2]}")
        keys = {
            "AccessKeyId": os.environ["AWS_ACCESS_KEY_ID"],
            "SecretAccessKey": os.environ["AWS_SECRET_ACCESS_KEY"],
            "Token": "session",
            "Expiration": "2999-01-01T00:00:00Z",
        }
        body = (json.dumps(keys) if allowed else f"no role for {subject}").encode()
        self.send_response(200 if allowed else 403)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    HTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
