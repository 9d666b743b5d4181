//! Certificates for tests, made with the `openssl` command.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

const NEW_KEY: [&str; 5] = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];
pub const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE\n";
pub const CLIENT: &str = "basicConstraints=CA:FALSE\n";

/// A certificate, and its key beside it.
#[derive(Clone, Debug)]
pub struct Made {
    file: PathBuf,
}

impl Made {
    /// The root of a chain, signed by itself.
    pub fn root(subject: &str) -> Self {
        let made = Self { file: new_file() };
        let config = made.beside("cnf");
        let text =
            format!("[req]\ndistinguished_name=dn\nx509_extensions=ca\n[dn]\n[ca]\n{AUTHORITY}");
        assert!(fs::write(&config, text).is_ok());
        let key = made.beside("key");
        let mut arguments =
            vec!["req", "-x509", "-utf8", "-multivalue-rdn", "-days", "2", "-config"];
        arguments.extend([text_of(&config), "-subj", subject, "-keyout", text_of(&key)]);
        arguments.extend(["-out", text_of(&made.file)]);
        arguments.extend(NEW_KEY);
        openssl(&arguments);
        made
    }

    /// A certificate that this one has signed. Without `extensions` it is an old one.
    pub fn sign(&self, subject: &str, extensions: Option<&str>) -> Self {
        let made = Self { file: new_file() };
        let (request, key, list) = (made.beside("csr"), made.beside("key"), made.beside("ext"));
        let mut arguments = vec!["req", "-subj", subject, "-out", text_of(&request)];
        arguments.extend(["-keyout", text_of(&key)]);
        arguments.extend(NEW_KEY);
        openssl(&arguments);
        let (own_key, serial) = (self.beside("key"), made.beside("srl"));
        let mut arguments = vec!["x509", "-req", "-in", text_of(&request), "-days", "2"];
        arguments.extend(["-CA", text_of(&self.file), "-CAkey", text_of(&own_key)]);
        arguments.extend(["-CAserial", text_of(&serial), "-CAcreateserial"]);
        arguments.extend(["-out", text_of(&made.file)]);
        if let Some(extensions) = extensions {
            assert!(fs::write(&list, extensions).is_ok());
            arguments.extend(["-extfile", text_of(&list)]);
        }
        openssl(&arguments);
        made
    }

    pub fn read(&self) -> CertificateDer<'static> {
        let pem = fs::read(&self.file).unwrap_or_default();
        CertificateDer::from_pem_slice(&pem).unwrap_or_else(|_| Vec::new().into())
    }

    /// The files with the certificate and with its key.
    pub fn pem(&self) -> (Vec<u8>, Vec<u8>) {
        (fs::read(&self.file).unwrap_or_default(), fs::read(self.beside("key")).unwrap_or_default())
    }

    fn beside(&self, ending: &str) -> PathBuf {
        self.file.with_extension(ending)
    }
}

fn new_file() -> PathBuf {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let folder =
        std::env::temp_dir().join(format!("raftkeeper-certificates-{}", std::process::id()));
    assert!(fs::create_dir_all(&folder).is_ok());
    folder.join(format!("{number}.pem"))
}

fn text_of(path: &Path) -> &str {
    path.to_str().unwrap_or_default()
}

fn openssl(arguments: &[&str]) {
    let done = Command::new("openssl").args(arguments).output();
    let done = done.map(|done| (done.status.success(), done.stderr));
    assert!(matches!(done, Ok((true, _))), "{arguments:?}: {done:?}");
}
