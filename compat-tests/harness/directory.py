"""Real directories on loopback, with TLS: OpenLDAP's slapd, 389 Directory Server, and Samba as Active Directory.

    with running("slapd", folder) as directory:
        ann = directory.add_person("ann")               # Her password is PASSWORD.
        staff = directory.add_group("staff", ann)       # Both return a DN.
        store = Store(folder, more=directory.flags()).start()
        keys = sign_in(f"http://{store.endpoint}", "ann")

A test file that imports the fixture `directory` runs against slapd and Samba. A test is skipped if its server is not installed.
"""

import base64
import hashlib
import os
import pwd
import random
import re
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from xml.etree import ElementTree

import pytest

from .cluster import Keys
from .ports import free_ports
from .process import PATIENCE, ManagedProcess, wait_until

PASSWORD = "Secret-of-a-person-7"
READER_PASSWORD = "Secret-of-the-reader-7"
ADMIN_PASSWORD = "Secret-of-the-admin-7"
ROOT = "dc=ringfort,dc=test"
PEOPLE, GROUPS = f"ou=people,{ROOT}", f"ou=groups,{ROOT}"
PATH = os.environ["PATH"] + ":/usr/sbin"

Lines = Sequence[tuple[str, str | bytes]]


def escaped(value: str) -> str:
    """The value as part of a DN."""
    return "".join(f"\\{it}" if it in ',+"\\<>;=#' else it for it in value)


def ldif(dn: str, lines: Lines) -> str:
    encoded = ((name, value.encode() if isinstance(value, str) else value) for name, value in [("dn", dn), *lines])
    plain = ("changetype", "add", "delete", "replace", "deleteoldrdn")
    return "".join(f"{k}: {v.decode()}\n" if k in plain else f"{k}:: {base64.b64encode(v).decode()}\n" for k, v in encoded) + "\n"


class Directory:
    """What the servers have in common. `ldap_port` offers StartTLS."""

    kind: str
    programs: tuple[str, ...]
    admin_dn: str
    reader_dn: str
    user_filter: str
    group_filter: str
    process: ManagedProcess

    def __init__(self, folder: Path, host: str, ldap_port: int, ldaps_port: int) -> None:
        if missing := [it for it in (*self.programs, "ldapmodify", "openssl") if not shutil.which(it, path=PATH)]:
            pytest.skip(f"needs {', '.join(missing)}")
        self.folder, self.host, self.ldap_port, self.ldaps_port = folder, host, ldap_port, ldaps_port
        self.url, self.plain_url = f"ldaps://{host}:{ldaps_port}", f"ldap://{host}:{ldap_port}"
        self.ca_file, self.certificate, self.key = folder / "ca.pem", folder / "server.pem", folder / "server.key"
        self.password_file = folder / "reader-password"
        self.env = {"PATH": PATH, "HOME": str(folder), "LDAPTLS_CACERT": str(self.ca_file)}
        folder.mkdir(parents=True)
        self.password_file.write_text(READER_PASSWORD + "\n")
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        self.run(*f"{new} -subj /CN=authority -keyout ca.key -out ca.pem".split())
        leaf = f"-addext subjectAltName=IP:{host} -addext basicConstraints=CA:FALSE -CA ca.pem -CAkey ca.key"
        self.run(*f"{new} -subj /CN=directory -keyout server.key -out server.pem {leaf}".split())

    def run(self, *argv: str, text: str = "", check: bool = True) -> bool:
        done = subprocess.run(argv, input=text, cwd=self.folder, env=self.env, capture_output=True, text=True, timeout=300 * PATIENCE)
        assert done.returncode == 0 or not check, f"{argv[0]}: {done.stdout[-1000:]}{done.stderr[-3000:]}"
        return done.returncode == 0

    def create(self) -> None:
        """Makes the database, starts the server, and adds the folders and the reader's account."""
        raise NotImplementedError

    def start(self) -> None:
        self.process.start()

        def is_up() -> bool:
            assert self.process.is_alive, self.process.log_tail()
            return self.apply("", check=False)

        wait_until(is_up, self.kind, 60)

    def stop(self) -> None:
        self.process.terminate()

    def apply(self, changes: str, check: bool = True) -> bool:
        """Applies LDIF as the administrator."""
        return self.run("ldapmodify", "-a", "-x", "-H", self.url, "-D", self.admin_dn, "-w", ADMIN_PASSWORD, text=changes, check=check)

    def accepts(self, dn: str, password: str = PASSWORD) -> bool:
        """The server's own answer to a sign-in."""
        return self.run("ldapmodify", "-x", "-H", self.url, "-D", dn, "-w", password, check=False)

    def hide(self, dn: str, attribute: str = "entry") -> None:
        """Hides an attribute from the reader, or else the whole entry."""
        raise NotImplementedError

    def modify(self, dn: str, change: str, attribute: str, *values: str | bytes) -> None:
        """`change` is add, delete or replace."""
        self.apply(ldif(dn, [("changetype", "modify"), (change, attribute), *((attribute, it) for it in values)]))

    def person(self, login: str, password: str, name: str) -> tuple[str, Lines]:
        raise NotImplementedError

    def add_person(self, login: str, password: str = PASSWORD, name: str | None = None) -> str:
        """`name` goes into the DN instead of the login."""
        dn, lines = self.person(login, password, name or login)
        self.apply(ldif(dn, lines))
        return dn

    def group(self, name: str) -> Lines:
        raise NotImplementedError

    def add_group(self, name: str, *members: str) -> str:
        dn = f"cn={escaped(name)},{GROUPS}"
        self.apply(ldif(dn, [*self.group(name), *(("member", it) for it in members)]))
        return dn

    def join(self, group: str, member: str) -> None:
        self.modify(group, "add", "member", member)

    def leave(self, group: str, member: str) -> None:
        self.modify(group, "delete", "member", member)

    def disable(self, dn: str) -> None:
        raise NotImplementedError

    def enable(self, dn: str) -> None:
        raise NotImplementedError

    def remove(self, dn: str) -> None:
        self.apply(ldif(dn, [("changetype", "delete")]))

    def rename(self, dn: str, first_part: str) -> None:
        self.apply(ldif(dn, [("changetype", "modrdn"), ("newrdn", first_part), ("deleteoldrdn", "1")]))

    def options(self, **changes: str | None) -> dict[str, str]:
        """Ringfort's settings, without their prefix `ldap_`. A change to None leaves one out."""
        usual = {
            "url": self.url,
            "ca_file": str(self.ca_file),
            "bind_dn": self.reader_dn,
            "bind_password_file": str(self.password_file),
            "user_base": PEOPLE,
            "user_filter": self.user_filter,
            "group_base": GROUPS,
            "group_filter": self.group_filter,
            "check_interval": "1s",
        }
        return {name: value for name, value in {**usual, **changes}.items() if value is not None}

    def flags(self, **changes: str | None) -> list[str]:
        return [f"--ldap-{name.replace('_', '-')}={value}" for name, value in self.options(**changes).items()]

    def settings(self, **changes: str | None) -> dict[str, str]:
        """The same as variables."""
        return {f"RINGFORT_LDAP_{name.upper()}": value for name, value in self.options(**changes).items()}

    def minio_settings(self) -> dict[str, str]:
        """MinIO's variables for this directory."""
        values = {
            "SERVER_ADDR": f"{self.host}:{self.ldaps_port}",
            "TLS_SKIP_VERIFY": "on",
            "LOOKUP_BIND_DN": self.reader_dn,
            "LOOKUP_BIND_PASSWORD": READER_PASSWORD,
            "USER_DN_SEARCH_BASE_DN": PEOPLE,
            "USER_DN_SEARCH_FILTER": self.user_filter,
            "GROUP_SEARCH_BASE_DN": GROUPS,
            "GROUP_SEARCH_FILTER": self.group_filter,
        }
        return {f"MINIO_IDENTITY_LDAP_{name}": value for name, value in values.items()}


class Slapd(Directory):
    """Like some real servers, it takes a bind with a DN and no password for an anonymous one. `more` goes before its access rules."""

    kind, programs = "slapd", ("slapd",)
    admin_dn, reader_dn = f"cn=admin,{ROOT}", f"cn=reader,{ROOT}"
    user_filter = "(&(objectClass=inetOrgPerson)(uid=%s))"
    group_filter = "(&(objectClass=groupOfNames)(member=%d))"

    def __init__(self, folder: Path, more: str = "") -> None:
        super().__init__(folder, "127.0.0.1", *free_ports(2))
        (folder / "database").mkdir()
        self.configure(more)
        argv = ["slapd", "-d", "none", "-f", folder / "slapd.conf", "-h", f"{self.plain_url} {self.url}"]
        self.process = ManagedProcess("slapd", argv, folder / "slapd.log", env=self.env)

    def configure(self, more: str) -> None:
        """Takes effect at the next start."""
        lines = [
            *(f"include /etc/ldap/schema/{it}.schema" for it in ("core", "cosine", "nis", "inetorgperson")),
            *("modulepath /usr/lib/ldap", "moduleload back_mdb", "moduleload ppolicy", "allow bind_anon_dn"),
            *(f"TLSCertificateFile {self.certificate}", f"TLSCertificateKeyFile {self.key}"),
            *("database mdb", f"directory {self.folder}/database", "maxsize 200000000", "dbnosync", f"suffix {ROOT}"),
            *(f"rootdn {self.admin_dn}", f"rootpw {ADMIN_PASSWORD}", "index objectClass,uid,member,memberUid,entryUUID eq"),
            more,
            *(f"access to filter=(description=hides-{it}) attrs={it} by * none" for it in ("member", "entryUUID", "pwdAccountLockedTime")),
            "access to filter=(description=hides-entry) by * none",
            *("access to attrs=userPassword by * auth", "access to * by users read", "overlay ppolicy"),
        ]
        (self.folder / "slapd.conf").write_text("\n".join(lines) + "\n")

    def create(self) -> None:
        self.start()
        root = ldif(ROOT, [("objectClass", "domain")])
        folders = "".join(ldif(it, [("objectClass", "organizationalUnit")]) for it in (PEOPLE, GROUPS))
        self.apply(root + folders + ldif(self.reader_dn, [("objectClass", "person"), ("sn", "-"), ("userPassword", READER_PASSWORD)]))

    def person(self, login: str, password: str, name: str) -> tuple[str, Lines]:
        first = f"uid={escaped(login)}" if name == login else f"cn={escaped(name)}"
        return f"{first},{PEOPLE}", [
            ("objectClass", "inetOrgPerson"),
            ("uid", login),
            ("cn", name),
            ("sn", "-"),
            ("userPassword", password),
        ]

    def group(self, name: str) -> Lines:
        # Such a group cannot be empty.
        return [("objectClass", "groupOfNames"), ("member", self.admin_dn)]

    def disable(self, dn: str) -> None:
        self.modify(dn, "replace", "pwdAccountLockedTime", "000001010000Z")

    def enable(self, dn: str) -> None:
        self.modify(dn, "delete", "pwdAccountLockedTime")

    def hide(self, dn: str, attribute: str = "entry") -> None:
        self.modify(dn, "add", "description", f"hides-{attribute}")


class Ds389(Directory):
    """Like the sample rules of 389, its rules show only some attributes: `nsUniqueId`, but not `entryUUID`."""

    kind, programs = "389", ("ns-slapd", "certutil", "pk12util")
    admin_dn, reader_dn = "cn=Directory Manager", f"cn=reader,{ROOT}"
    user_filter, group_filter = Slapd.user_filter, Slapd.group_filter
    person = Slapd.person

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, "127.0.0.1", *free_ports(2))
        argv = ["ns-slapd", "-d", "0", "-D", folder, "-i", folder / "pid"]
        self.process = ManagedProcess("389", argv, folder / "389.log", env=self.env)

    def create(self) -> None:
        """Its installer would write all over the machine, so this fills in the installer's template."""
        values = {
            "fqdn": "localhost",
            "ds_port": f"{self.ldap_port}\nnsslapd-listenhost: {self.host}\nnsslapd-security: on\n"
            f"nsslapd-secureport: {self.ldaps_port}\nnsslapd-securelistenhost: {self.host}",
            "ds_user": pwd.getpwuid(os.getuid()).pw_name,
            "rootdn": self.admin_dn,
            "ds_passwd": "{SHA256}" + base64.b64encode(hashlib.sha256(ADMIN_PASSWORD.encode()).digest()).decode(),
            "ds_suffix": ROOT,
            "db_lib": "bdb",
            "ldapi_enabled": "off",
            "ldapi_autobind": "off",
            "config_dir": self.folder,
            "cert_dir": self.folder,
            "schema_dir": self.folder / "schema",
        }
        for name in ("lock", "tmp", "ldif", "bak", "run", "inst", "log", "db"):
            (self.folder / f"{name}_dir").mkdir()
        template = Path("/usr/share/dirsrv/data/template-dse.ldif").read_text()
        filled = re.sub("%([a-z_]+)%", lambda it: str(values.get(it[1], self.folder / it[1].replace("_home", ""))), template)
        (self.folder / "dse.ldif").write_text(filled)
        shutil.copytree("/etc/dirsrv/config", self.folder, dirs_exist_ok=True)
        shutil.copytree("/etc/dirsrv/schema", self.folder / "schema")
        self.run(*"openssl pkcs12 -export -in server.pem -inkey server.key -name Server-Cert -passout pass: -out server.p12".split())
        self.run(*"certutil -N -d . --empty-password".split())
        self.run(*"certutil -A -d . -n authority -t C,, -i ca.pem".split())
        self.run("pk12util", "-i", "server.p12", "-d", ".", "-W", "")
        self.start()
        self.modify("cn=config", "replace", "passwordStorageScheme", "SSHA256")  # Its default is slow on purpose.
        database: Lines = [("objectClass", "extensibleObject"), ("objectClass", "nsBackendInstance"), ("nsslapd-suffix", ROOT)]
        self.apply(ldif("cn=people,cn=ldbm database,cn=plugins,cn=config", database))
        mapping: Lines = [("objectClass", "extensibleObject"), ("nsslapd-state", "backend"), ("nsslapd-backend", "people")]
        self.apply(ldif(f'cn="{ROOT}",cn=mapping tree,cn=config', [*mapping, ("objectClass", "nsMappingTree"), ("cn", ROOT)]))
        shown = "objectClass || uid || cn || member || memberUid || memberOf || gidNumber || nsUniqueId || nsAccountLock || employeeType"
        rule = f'(targetattr="{shown}")(version 3.0; acl "read"; allow (read, search, compare) userdn="ldap:///all";)'
        root = ldif(ROOT, [("objectClass", "domain"), ("aci", rule)])
        folders = "".join(ldif(it, [("objectClass", "organizationalUnit")]) for it in (PEOPLE, GROUPS))
        self.apply(root + folders + ldif(self.reader_dn, [("objectClass", "person"), ("sn", "-"), ("userPassword", READER_PASSWORD)]))

    def group(self, name: str) -> Lines:
        return [("objectClass", "groupOfNames")]

    def disable(self, dn: str) -> None:
        self.modify(dn, "replace", "nsAccountLock", "true")

    def enable(self, dn: str) -> None:
        self.modify(dn, "delete", "nsAccountLock")

    def hide(self, dn: str, attribute: str = "entry") -> None:
        target = "*" if attribute == "entry" else attribute
        self.modify(dn, "add", "aci", f'(targetattr="{target}")(version 3.0; acl "hide"; deny (all) userdn="ldap:///anyone";)')


class Samba(Directory):
    """Its ports are fixed, so each one has a loopback address of its own. It serves nothing but LDAP."""

    kind, programs = "samba", ("samba", "samba-tool")
    admin_dn, reader_dn = f"cn=Administrator,cn=Users,{ROOT}", f"cn=reader,cn=Users,{ROOT}"
    user_filter = "(&(objectCategory=person)(sAMAccountName=%s))"
    group_filter = "(&(objectClass=group)(member=%d))"

    def __init__(self, folder: Path) -> None:
        if os.getuid() != 0:
            pytest.skip("Samba needs root")
        super().__init__(folder, "127." + ".".join(str(random.randrange(2, 255)) for _ in range(3)), 389, 636)
        argv = ["samba", "--foreground", "--debug-stdout", "--model=single", "-s", folder / "etc/smb.conf"]
        self.process = ManagedProcess("samba", argv, folder / "samba.log", env=self.env)

    def create(self) -> None:
        options = {
            "interfaces": f"{self.host}/8",
            "bind interfaces only": "yes",
            "server services": "ldap",
            "tls cafile": self.ca_file,
            "tls certfile": self.certificate,
            "tls keyfile": self.key,
            "pid directory": self.folder,
            "ncalrpc dir": self.folder / "ncalrpc",
            "log file": self.folder / "samba-own.log",
            # Many containers cannot store the access lists of its shared folders.
            "vfs objects": "dfs_samba4 acl_xattr xattr_tdb",
        }
        domain = "--realm=RINGFORT.TEST --domain=RINGFORT --host-name=dc --server-role=dc --dns-backend=NONE".split()
        own = (f"--targetdir={self.folder}", f"--host-ip={self.host}", f"--adminpass={ADMIN_PASSWORD}")
        self.run("samba-tool", "domain", "provision", *domain, *own, *(f"--option={k}={v}" for k, v in options.items()))
        self.start()
        folders = "".join(ldif(it, [("objectClass", "organizationalUnit")]) for it in (PEOPLE, GROUPS))
        self.apply(folders + ldif(self.reader_dn, self.person("reader", READER_PASSWORD, "reader")[1]))

    def person(self, login: str, password: str, name: str) -> tuple[str, Lines]:
        secret = f'"{password}"'.encode("utf-16-le")
        lines: Lines = [("objectClass", "user"), ("sAMAccountName", login), ("unicodePwd", secret), ("userAccountControl", "512")]
        return f"cn={escaped(name)},{PEOPLE}", lines

    def group(self, name: str) -> Lines:
        return [("objectClass", "group")]

    def disable(self, dn: str) -> None:
        self.modify(dn, "replace", "userAccountControl", "514")

    def enable(self, dn: str) -> None:
        self.modify(dn, "replace", "userAccountControl", "512")

    def tool(self, *words: str) -> None:
        self.run("samba-tool", *words, "-s", "etc/smb.conf", "-H", "private/sam.ldb")

    def hide(self, dn: str, attribute: str = "entry") -> None:
        guids = {
            "entry": "",
            "member": "bf9679c0-0de6-11d0-a285-00aa003049e2",
            "memberOf": "bf967991-0de6-11d0-a285-00aa003049e2",
            "objectGUID": "bf9679e7-0de6-11d0-a285-00aa003049e2",
            "userAccountControl": "bf967a68-0de6-11d0-a285-00aa003049e2",
            "tokenGroups": "b7c69e6d-2cc7-11d2-854e-00a0c983f608",
        }
        self.tool("dsacl", "set", f"--objectdn={dn}", f"--sddl=({'OD' if guids[attribute] else 'D'};;RP;{guids[attribute]};;AU)")


@contextmanager
def running(kind: str, folder: Path) -> Iterator[Directory]:
    """`kind` is slapd, 389 or samba."""
    server = {"slapd": Slapd, "389": Ds389, "samba": Samba}[kind](folder / kind)
    try:
        server.create()
        yield server
    finally:
        server.stop()


@pytest.fixture(scope="module", params=["slapd", "samba"])  # type: ignore[untyped-decorator, unused-ignore]
def directory(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Directory]:
    with running(request.param, tmp_path_factory.mktemp("directory")) as server:
        yield server


class SignInError(Exception):
    """Its arguments are the status, the code and the message."""


def sign_in(endpoint: str, login: str, password: str = PASSWORD, *, in_query: bool = False, **more: str) -> Keys:
    """AssumeRoleWithLDAPIdentity, as minio-go sends it. Its older releases put the form `in_query`."""
    fields = {"Action": "AssumeRoleWithLDAPIdentity", "LDAPPassword": password, "LDAPUsername": login, "Version": "2011-06-15", **more}
    form = urllib.parse.urlencode(fields)
    request = urllib.request.Request(f"{endpoint}/?{form}", method="POST") if in_query else urllib.request.Request(endpoint, form.encode())
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60 * PATIENCE) as answer:
            reply = ElementTree.parse(answer)
    except urllib.error.HTTPError as error:
        reply = ElementTree.parse(error)
        raise SignInError(error.code, reply.findtext(".//{*}Code"), reply.findtext(".//{*}Message")) from None
    return Keys(*(reply.findtext(f".//{{*}}{it}") for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")))
