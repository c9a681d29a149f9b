//! Prints a scan result as a signed bundle, for cosign to verify: `attest NAME DIGEST PREDICATE_FILE PUBLIC_KEY_FILE`.

use std::error::Error;
use std::io::Write as _;
use std::{env, fs, io};

use node_signatures::{StatementKey, VULN_PREDICATE};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [name, digest, predicate, public_key] = arguments.as_slice() else {
        return Err("usage: attest NAME DIGEST PREDICATE_FILE PUBLIC_KEY_FILE".into());
    };
    let key = StatementKey::from_seed(&[1; 32])?;
    fs::write(public_key, key.public_pem())?;
    let predicate = serde_json::from_slice(&fs::read(predicate)?)?;
    Ok(io::stdout().write_all(&key.attest(name, &digest.parse()?, VULN_PREDICATE, &predicate))?)
}
