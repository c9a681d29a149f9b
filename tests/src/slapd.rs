//! [`Slapd`]: a real `OpenLDAP` server on loopback, with LDAPS, `StartTLS` and password policies. Owns the process and a
//! temporary directory.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use tempfile::TempDir;

use crate::process::{self, Daemon, Signal};
use crate::tls::Authority;
use crate::{port, tools};

/// The programs that it needs.
pub const PROGRAMS: [&str; 2] = ["slapd", "ldapmodify"];
/// The top of the tree.
pub const SUFFIX: &str = "dc=example,dc=org";
/// The base DN of users.
pub const PEOPLE: &str = "ou=people,dc=example,dc=org";
/// The account that may search.
pub const READER: &str = "cn=reader,dc=example,dc=org";
/// Its password.
pub const READER_PASSWORD: &str = "reader-secret-4711";

/// The distinguished name of a user.
pub fn user(name: &str) -> String {
    format!("uid={name},{PEOPLE}")
}

/// The distinguished name of a group.
pub fn group(name: &str) -> String {
    format!("cn={name},ou=groups,{SUFFIX}")
}

/// The server. Like Windows, it takes a name with an empty password for an anonymous bind. It has no `memberOf`.
#[derive(Debug)]
pub struct Slapd {
    daemon: Option<Daemon>,
    /// Signs its certificate.
    pub authority: Authority,
    ports: (u16, u16),
    folder: TempDir,
}

impl Slapd {
    /// Starts a server with the search account and no users.
    pub fn start() -> Self {
        tools::need(&PROGRAMS);
        let (folder, authority) = (tempfile::tempdir().expect("a temporary directory"), Authority::new());
        let (at, certificate, key) = (folder.path().display(), authority.certificate(), authority.key());
        let schemas =
            ["core", "cosine", "inetorgperson", "nis"].map(|it| format!("include /etc/ldap/schema/{it}.schema\n"));
        let config = format!(
            "{}modulepath /usr/lib/ldap\nmoduleload back_mdb.la\nmoduleload ppolicy.la\nallow bind_anon_dn\n\
             TLSCertificateFile {}\nTLSCertificateKeyFile {}\n\
             database mdb\nsuffix \"{SUFFIX}\"\nrootdn \"cn=admin,{SUFFIX}\"\nrootpw secret\ndirectory {at}\ndbnosync\n\
             index objectClass,uid,member,entryUUID eq\noverlay ppolicy\nppolicy_default \"cn=policy,{SUFFIX}\"\n\
             access to attrs=userPassword by anonymous auth by * none\n\
             access to * by dn.exact=\"{READER}\" read by * none\n",
            schemas.concat(),
            certificate.display(),
            key.display(),
        );
        fs::write(folder.path().join("slapd.conf"), config).expect("the configuration is written");
        fs::write(folder.path().join("password"), format!("{READER_PASSWORD}\n")).expect("the password is written");
        let mut this = Self { daemon: None, authority, ports: (port::free(), port::free()), folder };
        this.restart();
        this.change(&format!(
            "dn: {SUFFIX}\nobjectClass: dcObject\nobjectClass: organization\no: Example\n\n\
             dn: {PEOPLE}\nobjectClass: organizationalUnit\n\ndn: ou=groups,{SUFFIX}\nobjectClass: organizationalUnit\n\n\
             dn: {READER}\nobjectClass: person\nsn: reader\nuserPassword: {READER_PASSWORD}\n\n\
             dn: cn=policy,{SUFFIX}\nobjectClass: device\nobjectClass: pwdPolicy\npwdAttribute: userPassword\n\
             pwdLockout: TRUE\npwdMaxAge: 86400000\n"
        ));
        this
    }

    /// Starts it again, with its data.
    pub fn restart(&mut self) {
        self.stop();
        let (config, log) = (self.folder.path().join("slapd.conf"), self.folder.path().join("log"));
        let urls = format!("{} {}", self.url(), self.secure_url());
        let arguments = ["-d", "stats", "-h", &urls, "-f", &config.display().to_string()].map(String::from);
        let mut daemon = Daemon::start("slapd", &tools::require("slapd"), &arguments, &[], &log, Signal::Kill);
        daemon.await_ready(Duration::from_secs(120), || TcpStream::connect(("127.0.0.1", self.ports.1)).ok());
        self.daemon = Some(daemon);
    }

    /// Ends it, so that connections are refused.
    pub fn stop(&mut self) {
        self.daemon = None;
    }

    /// Sends it a signal. After [`Signal::Stop`] it accepts connections and never answers.
    pub fn signal(&mut self, signal: Signal) {
        self.daemon.as_mut().expect("the server runs").signal(signal);
    }

    /// Its log, with a line for each bind and search.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Its address without TLS, or with `StartTLS`.
    pub fn url(&self) -> String {
        format!("ldap://127.0.0.1:{}", self.ports.0)
    }

    /// Its address with TLS.
    pub fn secure_url(&self) -> String {
        format!("ldaps://127.0.0.1:{}", self.ports.1)
    }

    /// A file with the password of the search account.
    pub fn password_file(&self) -> String {
        self.folder.path().join("password").display().to_string()
    }

    /// Applies LDIF as the server's administrator. Entries without a change type are added.
    pub fn change(&self, ldif: &str) {
        let file = self.folder.path().join("change.ldif").display().to_string();
        fs::write(&file, ldif).expect("the change is written");
        let admin = format!("cn=admin,{SUFFIX}");
        process::output("ldapmodify", &["-a", "-x", "-H", &self.url(), "-D", &admin, "-w", "secret", "-f", &file]);
    }

    /// Changes one attribute. `how` is `add`, `delete` or `replace`.
    pub fn modify(&self, dn: &str, how: &str, attribute: &str, value: &str) {
        self.change(&format!("dn: {dn}\nchangetype: modify\n{how}: {attribute}\n{attribute}: {value}\n"));
    }

    /// Adds a user.
    pub fn add_user(&self, name: &str, password: &str) {
        let names = format!("cn: {name} of LDAP\nsn: {name}\nmail: {name}@example.org");
        self.change(&format!("dn: {}\nobjectClass: inetOrgPerson\n{names}\nuserPassword: {password}\n", user(name)));
    }

    /// Adds a group with these distinguished names as members. It can become empty of them.
    pub fn add_group(&self, name: &str, members: &[String]) {
        let members: Vec<String> = members.iter().map(|dn| format!("member: {dn}\n")).collect();
        self.change(&format!(
            "dn: {}\nobjectClass: groupOfNames\nmember: cn=nobody\n{}",
            group(name),
            members.concat()
        ));
    }

    /// Disables a user as administrators of `OpenLDAP` do, or enables them again.
    pub fn set_disabled(&self, name: &str, disabled: bool) {
        self.modify(&user(name), if disabled { "add" } else { "delete" }, "pwdAccountLockedTime", "000001010000Z");
    }
}
