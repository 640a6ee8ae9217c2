"""An OpenID Connect provider on loopback, with keys that a test can exchange and tokens that it can bend.

Signs with ES256 and RS256 in plain Python: slow, and good for nothing but tests.
"""

import base64
import hashlib
import hmac
import json
import secrets
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

# P-256 (FIPS 186-4, D.1.2.3).
P = 2**256 - 2**224 + 2**192 + 2**96 - 1
N = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
G = (
    0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
    0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
)


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def number(value):
    return b64(value.to_bytes((value.bit_length() + 7) // 8, "big"))


def add(a, b):
    if a is None or b is None:
        return a or b
    if a[0] == b[0]:
        if (a[1] + b[1]) % P == 0:
            return None
        slope = (3 * a[0] * a[0] - 3) * pow(2 * a[1], -1, P)
    else:
        slope = (b[1] - a[1]) * pow(b[0] - a[0], -1, P)
    x = (slope * slope - a[0] - b[0]) % P
    return x, (slope * (a[0] - x) - a[1]) % P


def multiply(scalar, point):
    found = None
    while scalar:
        if scalar & 1:
            found = add(found, point)
        point = add(point, point)
        scalar >>= 1
    return found


class EcKey:
    algorithm = "ES256"

    def __init__(self, kid):
        self.kid, self.secret = kid, secrets.randbelow(N - 1) + 1
        x, y = multiply(self.secret, G)
        point = {"x": b64(x.to_bytes(32, "big")), "y": b64(y.to_bytes(32, "big"))}
        self.public = {"kty": "EC", "crv": "P-256", "kid": kid, "use": "sig", **point}

    def sign(self, message):
        digest = int.from_bytes(hashlib.sha256(message).digest(), "big")
        nonce = secrets.randbelow(N - 1) + 1
        r = multiply(nonce, G)[0] % N
        s = pow(nonce, -1, N) * (digest + r * self.secret) % N
        return r.to_bytes(32, "big") + s.to_bytes(32, "big")


# Two primes that everybody knows: finding others takes plain Python seconds.
PRIME_1 = int(
    "e0274cd9b653da1de877ad2cee53b9907807aa0ddaca0c4fb9eeaca2cbc785303c887bfdda4fee797c044a50837952c1973ae2f406237b9cee984de6499341ee"
    "a41b42d934bea80de3790a635b36717aa7bf1b7e43aadfcf62959ab9f586a39f8f681bfb391b0c87f9886b112d5656fb891ee9afcf0f89841ff8d87ca0c4b2af",
    16,
)
PRIME_2 = int(
    "f5829758baaaf4318368982d833a701c7570234d947821bbc0c34915e8f73b38febffa8afdb751a9e16438b31c7b6229382bdcfc7c6c270993ecccf0c0af96ca"
    "11f6e3dd966f0f3dae7ea5a838074aa8ca93d360103909d6f709d54524027b69f3b2665c8b68b07e6ea5ba3e1d6913511b2fd776aa2186e149b111eb407b7715",
    16,
)


class RsaKey:
    algorithm = "RS256"

    def __init__(self, kid):
        self.kid, self.modulus = kid, PRIME_1 * PRIME_2
        self.secret = pow(65537, -1, (PRIME_1 - 1) * (PRIME_2 - 1))
        self.public = {"kty": "RSA", "kid": kid, "n": number(self.modulus), "e": number(65537)}

    def sign(self, message):
        info = bytes.fromhex("3031300d060960864801650304020105000420") + hashlib.sha256(message).digest()
        padded = b"\x00\x01" + b"\xff" * (256 - 3 - len(info)) + b"\x00" + info
        return pow(int.from_bytes(padded, "big"), self.secret, self.modulus).to_bytes(256, "big")


class SharedSecret:
    """What somebody signs with who takes a public key for a secret."""

    algorithm = "HS256"

    def __init__(self, kid, secret):
        self.kid, self.secret = kid, secret

    def sign(self, message):
        return hmac.new(self.secret, message, hashlib.sha256).digest()


class Provider:
    """Serves its configuration and its keys, and counts how often those are asked for. Its tokens name `issuer`, or else its URL."""

    def __init__(self, tls=None, issuer=None):
        provider = self
        self.keys, self.asked = [], 0

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                provider.answer(self)

            def log_message(self, *_):
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.name = f"127.0.0.1:{self.server.server_port}/realm"
        self.url = f"{'https' if tls else 'http'}://{self.name}"
        self.issuer = issuer
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def answer(self, request):
        documents = {
            "/realm/.well-known/openid-configuration": {"issuer": self.issuer or self.url, "jwks_uri": f"{self.url}/keys"},
            "/realm/keys": {"keys": [key.public for key in self.keys]},
        }
        self.asked += request.path == "/realm/keys"
        document = documents.get(request.path)
        body = json.dumps(document).encode()
        request.send_response(200 if document else 404)
        request.send_header("Content-Type", "application/json")
        request.send_header("Content-Length", str(len(body)))
        request.end_headers()
        request.wfile.write(body)

    def token(self, key, header=None, **claims):
        """A good token, but for what is given; a claim of None is left out."""
        now = int(time.time())
        claims = {"iss": self.issuer or self.url, "aud": "store", "sub": "ann", "iat": now, "exp": now + 3600, **claims}
        claims = {name: value for name, value in claims.items() if value is not None}
        header = {"alg": key.algorithm, "kid": key.kid, **(header or {})}
        message = b64(json.dumps(header).encode()) + "." + b64(json.dumps(claims).encode())
        return f"{message}.{b64(key.sign(message.encode()))}"

    def stop(self):
        self.server.shutdown()
        self.server.server_close()


class CodeProvider(Provider):
    """Adds the code flow with PKCE, for a confidential client."""

    def __init__(self):
        super().__init__()
        self.keys, self.grants = [EcKey("one")], {}
        self.login = b"store:a%2Bb"
        self.server.RequestHandlerClass.do_POST = self.server.RequestHandlerClass.do_GET

    def approve(self, url, **claims):
        """The parameters with which the browser returns."""
        query, code = dict(parse_qsl(urlsplit(url).query)), secrets.token_hex()
        assert (query["client_id"], query["response_type"], query["code_challenge_method"]) == ("store", "code", "S256")
        self.grants[code, query["code_challenge"], query["redirect_uri"]] = {"nonce": query["nonce"], **claims}
        return {"code": code, "state": query["state"]}

    def answer(self, request):
        if request.path.endswith("/keys"):
            super().answer(request)
            return
        if request.path.startswith("/realm/auth?"):
            page = dict(parse_qsl(urlsplit(request.path).query))["redirect_uri"]
            request.send_response(302)
            request.send_header("Location", f"{page}?{urlencode(self.approve(request.path))}")
            request.end_headers()
            return
        document = {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}
        document |= {"authorization_endpoint": f"{self.url}/auth?tenant=1", "token_endpoint": f"{self.url}/token"}
        form = dict(parse_qsl(request.rfile.read(int(request.headers["content-length"] or 0)).decode()))
        if form and request.headers["authorization"] != "Basic " + base64.b64encode(self.login).decode():
            document = {"error": "invalid_client"}
        elif form:
            challenge = b64(hashlib.sha256(form["code_verifier"].encode()).digest())
            claims = self.grants.pop((form["code"], challenge, form["redirect_uri"]), None)
            document = {"id_token": self.token(self.keys[0], **claims)} if claims else {"error": "invalid_grant"}
        request.send_response(400 if "error" in document else 200)
        request.end_headers()
        request.wfile.write(json.dumps(document).encode())
