"""Signs and verifies tokens with PyJWT, as an independent implementation for jwt_test.cc.

other_jwt.py sign DIR     writes keys, and for each method a token METHOD.theirs
other_jwt.py verify DIR   fails unless each METHOD.ours has the same claims
"""

import os
import sys
from pathlib import Path

import jwt
from cryptography.hazmat.primitives import serialization as forms
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

CLAIMS = {"username": 'änn "\\', "revision": 7, "exp": 1300}
SIZES = (256, 384, 512)
METHODS = [f"{kind}{size}" for kind in ("HS", "RS", "PS", "ES") for size in SIZES] + ["EdDSA"]


def save(name, key, private=forms.PrivateFormat.PKCS8, public=forms.PublicFormat.SubjectPublicKeyInfo,
         lock=forms.NoEncryption()):
    shared = isinstance(key, bytes)
    pem = forms.Encoding.PEM
    Path(f"{name}.key").write_bytes(key if shared else key.private_bytes(pem, private, lock))
    Path(f"{name}.pub").write_bytes(key if shared else key.public_key().public_bytes(pem, public))


def sign():
    long = rsa.generate_private_key(65537, 2048)
    keys = {"EdDSA": ed25519.Ed25519PrivateKey.generate()}
    for size, curve in zip(SIZES, (ec.SECP256R1(), ec.SECP384R1(), ec.SECP521R1())):
        keys |= {f"HS{size}": os.urandom(64) + b"\0\r\n", f"RS{size}": long, f"PS{size}": long,
                 f"ES{size}": ec.generate_private_key(curve)}
    for method, key in keys.items():
        save(method, key)
        Path(f"{method}.theirs").write_text(jwt.encode(CLAIMS, key, method, headers={"kid": "any"}))
    save("pkcs1", long, forms.PrivateFormat.TraditionalOpenSSL, forms.PublicFormat.PKCS1)
    save("locked", keys["ES256"], lock=forms.BestAvailableEncryption(b"passphrase"))
    save("rsa1024", rsa.generate_private_key(65537, 1024))
    # The library cannot generate a key this short.
    short = rsa.RSAPublicNumbers(65537, 2**512 - 1).public_key()
    Path("rsa512.pub").write_bytes(
        short.public_bytes(forms.Encoding.PEM, forms.PublicFormat.SubjectPublicKeyInfo))
    Path("none.theirs").write_text(jwt.encode(CLAIMS, None, "none"))
    Path("crit.theirs").write_text(jwt.encode(CLAIMS, keys["HS256"], "HS256", headers={"crit": ["x"], "x": 1}))
    jwt.register_algorithm("misnamed", jwt.algorithms.get_default_algorithms()["HS256"])
    Path("misnamed.theirs").write_text(jwt.encode(CLAIMS, keys["HS256"], "misnamed"))


def verify():
    for method in METHODS:
        token, key = Path(f"{method}.ours").read_text(), Path(f"{method}.pub").read_bytes()
        assert jwt.decode(token, key, [method], options={"verify_exp": False}) == CLAIMS, method


if __name__ == "__main__":
    os.umask(0o077)
    os.chdir(sys.argv[2])
    {"sign": sign, "verify": verify}[sys.argv[1]]()
