"""Generates chains, names and revocation lists, usual and odd. No case says what Go makes of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from random import Random
from typing import Any

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

from tests.native import drafts
from tests.native.drafts import (
    FALSE,
    NULL,
    TRUE,
    Draft,
    Signer,
    alternative_names,
    attribute,
    bits,
    extension,
    general_name,
    integer,
    name,
    name_constraints,
    oid,
    revocation_list,
    sequence,
    time,
)
from tests.support.certificates import element

# What pyetcd alone refuses, in the words of docs/reference/exceptions.md and docs/compatibility.md.
NOT_DER = "a certificate or revocation list that is malformed where Go does not look"
ODD_TIME = "times without seconds or with a time zone"
ODD_URI = "a URI whose host contains `%` or a stray `]`"
POLICY_CONSTRAINTS = "`policyConstraints`"
SHORT_KEY = "short RSA keys"
OBSOLETE_KEY = "DSA and P-224 keys"
EXCLUDED_RANGE = "an address in an excluded IP range"
MANY_ISSUERS = "many intermediates of one name"
LATER_LIST = "every revocation list in a file"


@dataclass(frozen=True)
class Case:
    title: str
    chain: Sequence[bytes]  # what is sent, the leaf first
    key: Any
    roots: Sequence[bytes]
    host: str = "127.0.0.1"  # which etcdctl expects
    allowed_cns: Sequence[str] = ()
    allowed_hostnames: Sequence[str] = ()
    revocations: bytes | None = None
    difference: str = ""  # why pyetcd alone refuses it


def _signer(secret: int, curve: type[ec.EllipticCurve] = ec.SECP256R1) -> Signer:
    return Signer(ec.derive_private_key(secret, curve()))


IS_CA = extension(19, sequence(TRUE), TRUE)
HERE = alternative_names("ip:127.0.0.1")
ROOT = Draft(name(attribute(b"root")), _signer(1001), [IS_CA])
MID = Draft(name(attribute(b"mid")), _signer(1002), [IS_CA], serial=integer(2))
LEAF = Draft(name(attribute(b"alice")), _signer(1003), [HERE], serial=integer(0x8100))
PLACES = {"leaf": LEAF, "mid": MID, "root": ROOT}
SERVER, CLIENT, ANY_USAGE, CODE = "1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2", "2.5.29.37.0", "1.3.6.1.5.5.7.3.3"
ACCESS, ANY_POLICY = "1.3.6.1.5.5.7.1.1", "2.5.29.32.0"


def case(
    title: str,
    leaf: Draft = LEAF,
    mid: Draft = MID,
    root: Draft = ROOT,
    unused: Sequence[Draft] = (),
    **options: Any,
) -> Case:
    """A chain of three. The `unused` certificates are sent too."""
    chain = [leaf.issued(mid), *(each.issued(each) for each in unused), mid.issued(root)]
    return Case(title, chain, leaf.signer.key, [root.issued(root)], **options)


def adding(draft: Draft, *extensions: bytes) -> Draft:
    return replace(draft, extensions=[*draft.extensions, *extensions])


def naming(*names: str) -> Draft:
    return replace(LEAF, extensions=[alternative_names(*names)])


def subjects() -> Iterator[Case]:
    tags = [drafts.UTF8, drafts.NUMERIC, drafts.PRINTABLE, drafts.T61, drafts.IA5, drafts.BMP]
    tags += [drafts.VISIBLE, drafts.UNIVERSAL, 4]
    values = [b"root", b"12 3", b"*.a&b", b"a_b@", "mü".encode(), b"m\xfc", b"", b"root\0x"]
    for tag, value in product(tags, values):
        yield case(f"common name {value!r} as {tag}", replace(LEAF, subject=name(attribute(value, tag))))
    for value in (b"\0a\0\0", b"\0a\0\0\0\0", b"\xff\xfe", b"\xfd\xd0", b"\xd8\x3d\xde\x00", b"\0a\0"):
        yield case(f"BMP name {value!r}", replace(LEAF, subject=name(attribute(value, drafts.BMP))))
    for (place, draft), tag in product(PLACES.items(), (drafts.T61, drafts.UTF8, 4)):
        subject = name(attribute(b"\xfc", tag, "2.5.4.10"), attribute(place.encode()))
        yield case(f"{place}'s organization as {tag}", **{place: replace(draft, subject=subject)})
    root, alice = attribute(b"root"), attribute(b"alice")
    several = {
        "root, alice": name(root, alice),
        "alice, root": name(alice, root),
        "root+alice": name(root + alice),
        "alice+root": name(alice + root),
        "root, empty": name(root, attribute(b"")),
        "root, no attribute": name(root, b""),
        "root as octets": name(attribute(b"root", 4)),
        "root as organization": name(attribute(b"root", kind="2.5.4.10")),
        "nothing": name(),
    }
    for (title, subject), allowed in product(several.items(), ([], ["root"], ["bob", "alice"])):
        yield case(f"subject {title}, allowed {allowed}", replace(LEAF, subject=subject), allowed_cns=allowed)


def fields() -> Iterator[Case]:
    changes: list[tuple[dict[str, bytes], str]] = [
        *(({"serial": integer(number)}, "") for number in (0, -1, 2**159, 2**160, 2**400)),
        *(({"serial": element(2, content)}, "") for content in (b"", b"\0\1")),
        *(({"version": element(0xA0, integer(number))}, "") for number in (-1, 0, 1, 3)),
        ({"version": b""}, ""),
        ({"unique_ids": element(0x81, b"\0a") + element(0x82, b"\0b")}, ""),
        *(({"begin": time(text)}, "") for text in ("500101000000Z", "491231235959Z", "200230000000Z")),
        *(({"begin": time(text, 0x18)}, "") for text in ("00010101000000Z", "20200101000000.5Z")),
        *(
            ({"end": time(text, 0x18)}, "")
            for text in ("99991231235959Z", "20210101000000Z", "20990101000060Z")
        ),
        *(({"begin": time(text)}, ODD_TIME) for text in ("2001010000Z", "200101000000+0100")),
    ]
    for (place, draft), (change, difference) in product(PLACES.items(), changes):
        yield case(f"{place} with {change}", **{place: replace(draft, **change)}, difference=difference)
    for place, draft in PLACES.items():
        yield case(f"{place} of version 1", **{place: replace(draft, version=b"", extensions=[])})
    longer = replace(LEAF, extensions=[HERE, extension(14, element(4, b"id") + NULL)])
    yield case("data after an extension's value", longer, difference=NOT_DER)


def extensions() -> Iterator[Case]:
    uri = general_name("uri:http://ca.test/x")
    policy = sequence(oid("1.2.3"))
    values: list[tuple[int | str, bytes]] = [
        (14, element(4, b"id")),
        (35, sequence(element(0x80, b"id"), element(0xA1, uri), element(0x82, b"\0\1"))),
        (ACCESS, sequence(sequence(oid("1.3.6.1.5.5.7.48.2"), uri))),
        (31, sequence(sequence(element(0xA0, element(0xA0, uri))))),
        (31, sequence(sequence(element(0xA0, element(0xA1, attribute(b"x")))))),
        (32, sequence(policy, sequence(oid(f"2.25.{2**127}"), sequence()))),
        (32, sequence(policy, policy)),
        (54, integer(0)),
        (18, sequence(uri)),
        ("1.2", NULL),
        (f"1.2.{2**31 - 1}", b""),
        (f"1.2.{2**31}", NULL),
        *((kind, NULL) for kind in (14, 15, 30, 31, 32, 33, 35, 36, 37, 54, ACCESS)),
        (30, sequence()),
    ]
    for (kind, value), critical in product(values, (b"", FALSE, TRUE)):
        added = adding(LEAF, extension(kind, value, critical))
        yield case(f"extension {kind} {value.hex()} {critical.hex()}", added)
    for content in (b"", b"\x2a\x80\1", b"\x2a\x81"):
        broken = element(6, content)
        yield case(f"extension {broken!r}", adding(LEAF, sequence(broken, element(4, b""))))
        yield case(f"usage {broken!r}", adding(LEAF, extension(37, sequence(oid(ANY_USAGE), broken))))
    yield case("an extension twice", adding(LEAF, HERE))
    yield case("many extensions", adding(LEAF, *(extension(f"1.2.{n}", b"") for n in range(2000))))
    for critical in (b"", TRUE):
        other = extension(17, sequence(element(0x88, b"\x2a")), critical)
        yield case(f"only an unknown kind of name {critical!r}", replace(LEAF, extensions=[other]))
        subtrees = element(0xA0, sequence(element(0xA4, name())))
        yield case(
            f"unknown constraint {critical!r}", mid=adding(MID, extension(30, sequence(subtrees), critical))
        )


def authorities() -> Iterator[Case]:
    usages = ([], [SERVER], [CLIENT], [ANY_USAGE], [CODE], [SERVER, CLIENT, CODE])
    added = [extension(37, sequence(*map(oid, each))) for each in usages]
    added += [
        extension(15, element(3, each))
        for each in (b"\0", b"\2\4", b"\7\x80", b"\7\0\x80", b"\0\0\1", b"\3\4")
    ]
    added += [extension("1.2.3", NULL, TRUE)]
    for (place, draft), each in product(PLACES.items(), added):
        yield case(f"{place} with {each.hex()}", **{place: adding(draft, each)})
    basics = [
        b"",
        FALSE,
        b"\1\1\1",
        integer(0),
        *(TRUE + integer(length) for length in (-1, 0, 1, 2**40, 2**63)),
    ]
    for (place, draft), basic in product(PLACES.items(), basics):
        changed = replace(draft, extensions=[HERE, extension(19, sequence(basic))])
        yield case(f"{place} with basic constraints {basic.hex()}", **{place: changed})
    policies = extension(32, sequence(sequence(oid("1.2.3"))))
    for (place, draft), has, to in product(PLACES.items(), ([], [policies]), ("1.2.4", ANY_POLICY)):
        mapping = extension(33, sequence(sequence(oid("1.2.3"), oid(to))))
        yield case(f"{place} maps {len(has)} policies to {to}", **{place: adding(draft, *has, mapping)})
    for skip, difference in ((0, ""), (5, POLICY_CONSTRAINTS)):
        mid = adding(MID, extension(36, sequence(element(0x80, bytes([skip]))), TRUE))
        yield case(f"explicit policy after {skip}", mid=mid, difference=difference)
    whole = case("")
    (leaf, mid_der), (root,) = whole.chain, whole.roots
    stranger = replace(ROOT, signer=_signer(1004))
    sent = {"leaf": [leaf], "all": [leaf, root, mid_der], "twice": [leaf, mid_der, mid_der]}
    sent |= {"junk": [leaf, mid_der, NULL], "longer": [leaf + b"\0", mid_der]}
    trusted = {"root": [root], "mid": [mid_der], "leaf": [leaf], "stranger": [stranger.issued(stranger)]}
    trusted["both"] = [*trusted["stranger"], root]
    for one, other in product(sent, trusted):
        yield replace(whole, title=f"sent {one}, trusted {other}", chain=sent[one], roots=trusted[other])
    for count, difference in ((5, ""), (12, MANY_ISSUERS)):
        crowd = [replace(MID, signer=_signer(2000 + number)) for number in range(count)]
        yield case(f"{count} namesakes", unused=crowd, difference=difference)


def keys() -> Iterator[Case]:
    key = rsa.generate_private_key(65537, 2048)
    rsa_id = "1.2.840.113549.1.1."

    def by(title: str, signer: Signer, difference: str = "", key_info: bytes = b"") -> Case:
        return case(title, root=replace(ROOT, signer=signer, key_info=key_info), difference=difference)

    def pkcs1(key: rsa.RSAPrivateKey, parameters: bytes = NULL) -> Signer:
        return Signer(key, sequence(oid(rsa_id + "11"), parameters), (padding.PKCS1v15(), hashes.SHA256()))

    for parameters in (b"", NULL, integer(1)):
        yield by(f"RSA with {parameters!r}", pkcs1(key, parameters))
        ecdsa = sequence(oid("1.2.840.10045.4.3.2"), parameters)
        yield by(f"ECDSA with {parameters!r}", replace(ROOT.signer, algorithm=ecdsa))
        edwards = sequence(oid("1.3.101.112"), parameters)
        yield by(f"Ed25519 with {parameters!r}", Signer(ed25519.Ed25519PrivateKey.generate(), edwards, ()))
    digests = [hashes.SHA256(), hashes.SHA384(), hashes.SHA512()]
    for (number, digest), parameters, salt in product(enumerate(digests, 1), (b"", NULL), (32, 48, 64)):
        named = sequence(oid(f"2.16.840.1.101.3.4.2.{number}"), parameters)
        parts = (
            element(0xA0, named),
            element(0xA1, sequence(oid(rsa_id + "8"), named)),
            element(0xA2, integer(salt)),
        )
        how = padding.PSS(padding.MGF1(digest), salt), digest
        signer = Signer(key, sequence(oid(rsa_id + "10"), sequence(*parts)), how)
        yield by(f"PSS with {digest.name}, {parameters!r}, {salt}", signer)
    curves = [ec.SECP256R1, ec.SECP384R1, ec.SECP521R1, ec.SECP256K1]
    for curve, (number, digest) in product(curves, enumerate([hashes.SHA224(), *digests], 1)):
        algorithm = sequence(oid(f"1.2.840.10045.4.3.{number}"))
        yield by(
            f"{curve.name} with {digest.name}", Signer(_signer(7, curve).key, algorithm, (ec.ECDSA(digest),))
        )
    yield by("P-224", _signer(7, ec.SECP224R1), OBSOLETE_KEY)
    yield by("RSA of 1024 bits", pkcs1(rsa.generate_private_key(65537, 1024)), SHORT_KEY)
    for exponent in (2**31 - 1, 2**32 + 15):  # both are prime
        yield by(f"RSA exponent {exponent}", pkcs1(_with_exponent(key, exponent)))

    def rsa_info(modulus: int, exponent: int = 3, parameters: bytes = NULL) -> bytes:
        numbers = sequence(integer(modulus), integer(exponent))
        return sequence(sequence(oid(rsa_id + "1"), parameters), bits(numbers))

    p521 = _signer(7, ec.SECP521R1)
    point = p521.key.public_key().public_bytes(
        serialization.Encoding.X962, serialization.PublicFormat.CompressedPoint
    )
    compressed = sequence(sequence(oid("1.2.840.10045.2.1"), oid("1.3.132.0.35")), bits(point))
    yield by("a compressed point", p521, key_info=compressed)
    infos = {
        "of 8192 bits": rsa_info(2**8191 + 1),
        "of 8193 bits": rsa_info(2**8192 + 1),
        "of 512 bits": rsa_info(2**511 + 1),
        "negative": rsa_info(-(2**2047)),
        "with exponent 0": rsa_info(2**2047 + 1, 0),
        "without NULL": rsa_info(2**2047 + 1, parameters=b""),
        "off its curve": drafts.public_key_info(ROOT.signer.key)[:-4] + bytes(4),
        "short Ed25519": sequence(sequence(oid("1.3.101.112")), bits(bytes(31))),
        "unknown": sequence(sequence(oid("1.2.3")), bits(b"key")),
        "malformed DSA": sequence(sequence(oid("1.2.840.10040.4.1")), bits(b"key")),
    }
    unused = Draft(name(attribute(b"x")), ROOT.signer)
    for title, info in infos.items():
        yield case(f"an unused key, {title}", unused=[replace(unused, key_info=info)])

    def dsa_info(g: int) -> bytes:
        parameters = sequence(integer(23), integer(11), integer(g))
        return sequence(sequence(oid("1.2.840.10040.4.1"), parameters), bits(integer(8)))

    p224 = drafts.public_key_info(_signer(7, ec.SECP224R1).key)
    infos |= {"P-224": p224, "off P-224": p224[:-4] + bytes(4)}
    infos |= {f"DSA with g = {g}": dsa_info(g) for g in (4, 0, -4)}
    for title, info in infos.items():
        plain = case(f"an unused authority's key, {title}")
        yield replace(plain, roots=[*plain.roots, replace(unused, key_info=info).issued(unused)])
    for signer in (pkcs1(key), p521):
        yield case(f"a leaf with {signer.key.key_size} bits", replace(LEAF, signer=signer))


def _with_exponent(key: rsa.RSAPrivateKey, e: int) -> rsa.RSAPrivateKey:
    p, q = key.private_numbers().p, key.private_numbers().q
    d = pow(e, -1, (p - 1) * (q - 1))
    public = rsa.RSAPublicNumbers(e, p * q)
    return rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), public).private_key()


def hosts() -> Iterator[Case]:
    patterns = [
        "a.b.test",
        "A.B.test",
        "a.b.test.",
        "*.b.test",
        "*.b.test.",
        "*.*.test",
        "a*.b.test",
        "*",
        "",
        "a_",
    ]
    for pattern, host in product(patterns, ["a.b.test", "A.b.test.", "x.a.b.test", "b.test", "a_"]):
        leaf = naming("ip:127.0.0.1", f"dns:{pattern}")
        yield case(f"{pattern} for {host}", leaf, host=host, allowed_hostnames=[host])
    for pattern, host in product(
        ["*.b.test", "a b", "."], ["*.b.test", "-.b.test", ".b.test", "A b", "a b.", "."]
    ):
        yield case(
            f"{pattern} allowed as {host}", naming("ip:127.0.0.1", f"dns:{pattern}"), allowed_hostnames=[host]
        )
    names = [
        "ip:127.0.0.1",
        "ip:::ffff:127.0.0.1",
        "ip:127.0.0.2",
        "ip:::1",
        "dns:127.0.0.1",
        "email:a@b.test",
    ]
    for each, host in product(names, ["127.0.0.1", "::ffff:127.0.0.1", "::1"]):
        yield case(f"{each} for {host}", naming(each), host=host)
        yield case(f"{each} allowed as [{host}]", naming(each), allowed_hostnames=[f"[{host}]"])
    for content in (b"", bytes(5), bytes(8)):
        listed = sequence(general_name("ip:127.0.0.1"), element(0x87, content))
        yield case(f"an address of {len(content)} bytes", replace(LEAF, extensions=[extension(17, listed)]))
    for each in ("dns:ü.test", "email:ü@b.test", "uri:x:ü", *(f"uri:{uri}" for uri in URIS)):
        yield case(each, naming("ip:127.0.0.1", each))
    for uri in ("x://[fe80::1%25eth0]/", "x://a]b/"):
        yield case(uri, naming("ip:127.0.0.1", f"uri:{uri}"), difference=ODD_URI)


URIS = [
    *("spiffe://b.test/ns/a", "https://u:p@A.b.test:1/?q#f", "//b.test", "b.test", "", "urn:x:y://b.test"),
    *(
        "x://c.test#@b.test",
        "x://c.test?@b.test",
        "x://c.test\\@b.test",
        "x://u@v@b.test",
        "x://b.test.",
        "x://a..b",
    ),
    *(
        "x://b.test.:1",
        "x://b.test:x",
        "x://:1",
        "x://a:1,b.test:2",
        "http://a:1,b.test:2",
        "x://a b",
        "x://*.test",
    ),
    *(
        "x://10.0.0.1",
        "x://[::1]:1",
        "x://[::1",
        "x://[10.0.0.1]",
        "x://%62.test",
        "x://b.test/%zz",
        "x:%zz?%",
    ),
    *(
        "x://b.test#%",
        "x://b.test/\n",
        "x://b.test#\n",
        "://b.test",
        "1x://b.test",
        "a/b:c",
        "x:/b.test",
        "///b.test",
    ),
]
EMAILS = [
    *(
        "a@b.test",
        "A@b.test",
        "a@B.test",
        '"a"@b.test',
        "\\a@b.test",
        '"a@c"@b.test',
        "a@c@b.test",
        "a@x.b.test",
    ),
    *(
        "a@*.test",
        "a.@b.test",
        "a b@b.test",
        '"a"b@b.test',
        '"a@b.test',
        '""@b.test',
        "@b.test",
        "a@",
        "b.test",
    ),
    "a@b.test.",
]
DOMAINS = [
    "b.test",
    "a.B.test",
    "ab.test",
    "b.test.",
    ".b.test",
    "*.test",
    "*x.test",
    "*.b.test",
    "",
    "a b.test",
]
ADDRESSES = ["10.0.0.1", "::ffff:10.0.0.1", "11.0.0.1", "2001:db8::1"]
# By kind: lists of constraints, and the names that each is tried with.
CONSTRAINED = {
    "dns": (["b.test", ".b.test", "", "b.test."], DOMAINS),
    "uri": (["b.test"], URIS),
    "email": (["a@b.test", "b.test"], EMAILS),
}


def constraints() -> Iterator[Case]:
    for kind, (limits, names) in CONSTRAINED.items():
        for limit, each, side in product(limits, names, ("permitted", "excluded")):
            mid = adding(MID, name_constraints(**{side: [f"{kind}:{limit}"]}))
            yield case(f"{side} {kind} {limit!r}: {each!r}", naming("ip:127.0.0.1", f"{kind}:{each}"), mid)
    odd = ["dns:.", "dns:..b", "dns:a b", "uri:10.0.0.1", "uri:b.", "email:a.@b", "email:b..c", 'email:"a"@b']
    for limit in odd:
        yield case(f"the constraint {limit}", root=adding(ROOT, name_constraints(excluded=[limit])))
    for content in (bytes(4), bytes(4) + b"\xff\0\xff\0", bytes(4) + b"\xfd\0\0\0", bytes(9)):
        limits = extension(30, sequence(element(0xA1, sequence(element(0x87, content)))))
        yield case(f"the range {content.hex()}", root=adding(ROOT, limits))
    ranges = ["10.0.0.0/8", "::/0", "::ffff:10.0.0.0/104", "10.0.0.5/8", "9.0.0.0/8 10.0.0.5/8"]
    ranges += ["::/0 ::ffff:0:0/96", "10.0.0.0/32 8.0.0.0/6 2001:db8::/32"]
    for listed, address, side in product(ranges, ADDRESSES, ("permitted", "excluded")):
        root = adding(ROOT, name_constraints(**{side: [f"net:{each}" for each in listed.split()]}))
        difference = EXCLUDED_RANGE if side == "excluded" and (listed, address) in GO_MISSES else ""
        leaf = naming(f"ip:{address}", "dns:b.test")
        yield case(f"{side} {listed}: {address}", leaf, root=root, host="b.test", difference=difference)
    for each in ("dns:b.test", "dns:c.test"):
        limit = name_constraints(["dns:b.test"])
        yield case(
            f"an intermediate named {each}",
            mid=adding(MID, alternative_names(each)),
            root=adding(ROOT, limit),
        )
        yield case(f"a leaf that constrains its own {each}", adding(naming("ip:127.0.0.1", each), limit))


# Addresses in an excluded range that Go admits.
GO_MISSES = {
    ("10.0.0.0/8", "::ffff:10.0.0.1"),
    ("10.0.0.5/8", "::ffff:10.0.0.1"),
    ("::ffff:10.0.0.0/104", "10.0.0.1"),
    ("9.0.0.0/8 10.0.0.5/8", "10.0.0.1"),
    ("9.0.0.0/8 10.0.0.5/8", "::ffff:10.0.0.1"),
    ("::/0 ::ffff:0:0/96", "10.0.0.1"),
    ("::/0 ::ffff:0:0/96", "11.0.0.1"),
    ("::/0 ::ffff:0:0/96", "2001:db8::1"),
    ("10.0.0.0/32 8.0.0.0/6 2001:db8::/32", "::ffff:10.0.0.1"),
}
REASON = extension(21, element(0x0A, b"\1"))
OF_LIST = [extension(20, integer(2**170)), extension(35, sequence(element(0x80, b"id")))]


def revocations() -> Iterator[Case]:
    serials = [[], [0x8100], [-0x8100], [0x81], [0, -5, 2**400], [7, 7, 0x8100]]
    for listed, end in product(serials, (b"", b"\n", b"\r\n# end\0")):
        yield case(f"revoked {listed}, then {end!r}", revocations=revocation_list(MID, *listed) + end)
    for serial in (1, 2):
        yield case(f"revoked {serial} by the root", revocations=revocation_list(ROOT, serial))
    forms: list[dict[str, Any]] = [
        *({"version": version} for version in (integer(0), integer(2))),
        *({"times": times} for times in (drafts.EARLY, drafts.EARLY * 2, drafts.LATE * 2, b"", time("x"))),
        *({"of_entries": [each]} for each in (REASON, extension(21, NULL), extension("1.2.3", b"", TRUE))),
        *(
            {"extensions": each}
            for each in (OF_LIST, [extension(20, NULL)], [extension(35, sequence(), TRUE)])
        ),
    ]
    for form, serial in product(forms, (7, 0x8100)):
        yield case(f"revoked {serial} with {form}", revocations=revocation_list(MID, serial, **form))
    other, own = revocation_list(ROOT, 7), revocation_list(MID, 0x8100)
    for title, file in {"empty": b"", "cut": other[:-1], "indented": b" " + other, "two": other * 2}.items():
        yield case(f"a file of lists, {title}", revocations=file)
    for title, file in {
        "second": other + own,
        "on line 2": other + b"\n" + own,
        "cut": other + own[:-1],
    }.items():
        yield case(f"a later list, {title}", revocations=file, difference=LATER_LIST)
    yield case(
        "a list's time", revocations=revocation_list(MID, times=time("2001010000Z")), difference=ODD_TIME
    )
    for serial in (0, 2**400):
        leaf = replace(LEAF, serial=integer(serial))
        yield case(f"the revoked leaf {serial}", leaf, revocations=revocation_list(MID, serial))


def damaged(seed: int, count: int) -> Iterator[Case]:
    """Certificates and lists that use most of what we parse, each changed in one place and then signed."""
    uri = general_name("uri:http://ca.test/x")
    leaf = replace(
        naming("ip:127.0.0.1", "dns:a.b.test", "email:a@b.test", "uri:x://u@b.test:1/%41"),
        subject=name(
            attribute(b"root", drafts.PRINTABLE), attribute(b"\0a", drafts.BMP) + attribute(b"alice")
        ),
    )
    leaf = adding(
        leaf,
        extension(14, element(4, b"id")),
        extension(35, sequence(element(0x80, b"id"))),
        extension(37, sequence(oid(SERVER), oid(CLIENT))),
        extension(31, sequence(sequence(element(0xA0, element(0xA0, uri))))),
        extension(ACCESS, sequence(sequence(oid("1.2.3"), uri))),
    )
    mid = adding(
        replace(MID, extensions=[extension(19, sequence(TRUE, integer(0)), TRUE)]),
        extension(15, element(3, b"\1\6"), TRUE),
        extension(32, sequence(sequence(oid("1.2.3")))),
        extension(33, sequence(sequence(oid("1.2.3"), oid("1.2.4")))),
        extension(54, integer(1)),
        name_constraints(["dns:b.test", "net:127.0.0.0/8", "uri:b.test"], ["email:c@b.test", "dns:c.b.test"]),
    )
    for number in range(seed, seed + count):
        title, spoil = f"damage {number}", partial(drafts.damaged, chance=Random(number))
        if number % 5 == 0:
            listed = revocation_list(MID, 7, 0x81, of_entries=[REASON], extensions=OF_LIST, spoil=spoil)
            yield case(title, revocations=listed)
        elif number % 5 < 3:
            yield case(title, replace(leaf, spoil=spoil), mid)
        else:
            yield case(title, leaf, replace(mid, spoil=spoil))


FAMILIES: list[Callable[[], Iterator[Case]]] = [
    subjects, fields, extensions, authorities, keys, hosts, constraints, revocations,
]  # fmt: skip
