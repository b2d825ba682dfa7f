"""A bucket of S3 in memory, on loopback, that counts its requests and bytes. It checks no signature; SeaweedFS is the judge of those."""

from __future__ import annotations

import contextlib
import dataclasses
import email.utils
import hashlib
import html
import http.server
import re
import threading
import time
import urllib.parse
import uuid

PAGE_OBJECTS = 1000


@dataclasses.dataclass
class Answer:
    status: int
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)


class StoredObject:
    def __init__(self, content: bytes) -> None:
        self.content = content
        self.written_at = time.time()
        self.etag = f'"{hashlib.sha256(content).hexdigest()[:32]}"'


class CountingBucket:
    """Serves `s3://bucket` for the life of the process. `moved_bytes` counts the bodies of both directions."""

    def __init__(self) -> None:
        self.requests = 0
        self.moved_bytes = 0
        self._objects: dict[str, StoredObject] = {}
        self._uploads: dict[str, dict[int, bytes]] = {}
        self._lock = threading.Lock()
        self._server = BucketServer(self)
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    @property
    def keys(self) -> dict[str, str]:
        """The variables of a client."""
        url = f"http://127.0.0.1:{self._server.server_port}"
        return {"AWS_ACCESS_KEY_ID": "test-key", "AWS_SECRET_ACCESS_KEY": "unchecked-secret", "AWS_REGION": "us-east-1", "AWS_ENDPOINT_URL": url}

    def objects(self, prefix: str) -> dict[str, bytes]:
        """The content of each object whose name begins so, at one moment, in the order of the names."""
        with self._lock:
            return {name: self._objects[name].content for name in sorted(self._objects) if name.startswith(prefix)}

    def overwrite(self, contents: dict[str, bytes]) -> None:
        """Changes those of the objects that still exist."""
        with self._lock:
            for name in contents.keys() & self._objects.keys():
                self._objects[name].content = contents[name]

    def remove(self, prefix: str) -> None:
        with self._lock:
            self._objects = {name: found for name, found in self._objects.items() if not name.startswith(prefix)}

    def answer(self, method: str, target: str, headers: dict[str, str], body: bytes) -> Answer:
        """The names of `headers` are in lower case."""
        url = urllib.parse.urlsplit(target)
        name = urllib.parse.unquote(url.path).removeprefix("/bucket").removeprefix("/")
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        with self._lock:
            if "uploads" in query or "uploadId" in query:
                answer = self._upload(method, name, query, body)
            elif method == "DELETE" or "delete" in query:
                answer = self._delete(name, body)
            elif method == "PUT":
                is_taken = "if-none-match" in headers and name in self._objects
                answer = refusal(412, "PreconditionFailed") if is_taken else self._put(name, body)
            else:
                answer = self._get(name, headers.get("range")) if name else self._list(query)
            self.requests += 1
            self.moved_bytes += len(body) + (0 if method == "HEAD" else len(answer.body))
        return answer

    def _put(self, name: str, content: bytes) -> Answer:
        self._objects[name] = StoredObject(content)
        return Answer(200, headers={"ETag": self._objects[name].etag})

    def _get(self, name: str, span: str | None) -> Answer:
        found = self._objects.get(name)
        if not found:
            return refusal(404, "NoSuchKey")
        headers = {"ETag": found.etag, "Last-Modified": email.utils.formatdate(found.written_at, usegmt=True)}
        if not span:
            return Answer(200, found.content, headers)
        first, last = span.removeprefix("bytes=").split("-")
        whole = range(len(found.content))
        part = whole[int(first) : int(last) + 1 if last else None] if first else whole[-int(last) :]
        if not part:
            return refusal(416, "InvalidRange")
        return Answer(206, found.content[part.start : part.stop], headers | {"Content-Range": f"bytes {part[0]}-{part[-1]}/{len(whole)}"})

    def _list(self, query: dict[str, str]) -> Answer:
        after = query.get("continuation-token", query.get("start-after", ""))
        names = sorted(name for name in self._objects if name > after and name.startswith(query.get("prefix", "")))
        entries = ""
        for name in names[:PAGE_OBJECTS]:
            found = self._objects[name]
            written = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(found.written_at))
            entries += tag("Contents", tag("Key", html.escape(name)) + tag("Size", len(found.content)) + tag("LastModified", written))
        if len(names) > PAGE_OBJECTS:
            entries += tag("NextContinuationToken", html.escape(names[PAGE_OBJECTS - 1]))
        return document("ListBucketResult", entries)

    def _delete(self, name: str, body: bytes) -> Answer:
        if name:
            self._objects.pop(name, None)
            return Answer(204)
        listed = re.findall(r"<Key>([^<]*)</Key>", body.decode())
        for escaped in listed:
            self._objects.pop(html.unescape(escaped), None)
        return document("DeleteResult", "".join(tag("Deleted", tag("Key", escaped)) for escaped in listed))

    def _upload(self, method: str, name: str, query: dict[str, str], body: bytes) -> Answer:
        if "uploads" in query:
            upload = uuid.uuid4().hex
            self._uploads[upload] = {}
            return document("InitiateMultipartUploadResult", tag("UploadId", upload))
        if query["uploadId"] not in self._uploads:
            return refusal(404, "NoSuchUpload")
        if method == "PUT":
            self._uploads[query["uploadId"]][int(query["partNumber"])] = body
            return Answer(200, headers={"ETag": f'"{query["partNumber"]}"'})
        parts = self._uploads.pop(query["uploadId"])
        if method == "DELETE":
            return Answer(204)
        self._put(name, b"".join(parts[number] for number in sorted(parts)))
        return document("CompleteMultipartUploadResult", tag("ETag", self._objects[name].etag))


class BucketServer(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, bucket: CountingBucket) -> None:
        super().__init__(("127.0.0.1", 0), BucketRequest)
        self.bucket = bucket


class BucketRequest(http.server.BaseHTTPRequestHandler):
    server: BucketServer
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        """A test may kill its node during a request."""
        with contextlib.suppress(ConnectionError):
            super().handle()

    def serve(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        length = int(headers.get("content-length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError("the client has not sent its whole request")
        answer = self.server.bucket.answer(self.command, self.path, headers, body)
        self.send_response_only(answer.status)
        for name, value in (answer.headers | {"Content-Length": str(len(answer.body))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(answer.body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


def tag(name: str, content: object) -> str:
    return f"<{name}>{content}</{name}>"


def document(name: str, content: str) -> Answer:
    return Answer(200, tag(name, content).encode())


def refusal(status: int, code: str) -> Answer:
    return Answer(status, tag("Error", tag("Code", code)).encode())
