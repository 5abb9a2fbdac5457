//! Finds and writes PEM blocks.
//!
//! Line structure is ignored, because properties files and environment variables turn newlines into
//! spaces, into a literal `\n`, or into nothing. Text outside the blocks is ignored too.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

use crate::contents::{Contents, StoredKey};

pub const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
const DASHES: &str = "-----";

pub fn parse(text: &str) -> Result<Contents, String> {
    let mut contents = Contents::default();
    let mut blocks = text.split(BEGIN);
    let mut outside = blocks.next().unwrap_or("");
    for (index, block) in blocks.enumerate() {
        check_outside(outside)?;
        let fail = |cause: &str| format!("PEM block {} {cause}", index + 1);
        let truncated = || fail("has no matching END line; copy the complete block");
        let (label, rest) = block.split_once(DASHES).ok_or_else(truncated)?;
        let (body, rest) = rest.split_once(END).ok_or_else(truncated)?;
        let (end_label, rest) = rest.split_once(DASHES).ok_or_else(truncated)?;
        outside = rest;
        let label = compact(label);
        if label != compact(end_label) {
            return Err(truncated());
        }
        let decode = || {
            let der = STANDARD_NO_PAD.decode(compact(body).trim_end_matches('='));
            der.map_err(|_| fail("is not valid Base64; copy the block again"))
        };
        match label.as_str() {
            "CERTIFICATE" | "X509CERTIFICATE" => contents.certificates.push(decode()?),
            "TRUSTEDCERTIFICATE" => {
                return Err(fail(
                    "has OpenSSL trust settings; remove them with `openssl x509 -in FILE`",
                ));
            }
            "PKCS7" => {
                return Err(fail(
                    "is PKCS#7; convert it with `openssl pkcs7 -print_certs -in FILE`",
                ));
            }
            "OPENSSHPRIVATEKEY" => return Err(fail("is an SSH key; use the certificate's key")),
            _ if body.contains("Proc-Type:") => {
                return Err(fail(
                    "uses OpenSSL's legacy encryption; convert it with \
                     `openssl pkcs8 -topk8 -v2 aes-256-cbc -in OLD.key -out NEW.key`",
                ));
            }
            _ if label.ends_with("PRIVATEKEY") => contents.keys.push(StoredKey {
                alias: None,
                der: decode()?,
            }),
            _ => {}
        }
    }
    check_outside(outside)?;
    contents.trusted = contents.certificates.clone();
    Ok(contents)
}

fn check_outside(text: &str) -> Result<(), String> {
    if text.contains(END) {
        return Err("a PEM block has no BEGIN line; copy the complete block".to_owned());
    }
    Ok(())
}

/// Removes whitespace, escaped whitespace and line continuations.
fn compact(text: &str) -> String {
    let mut text = text.replace("\\n", "").replace("\\r", "");
    text.retain(|it| !it.is_whitespace() && it != '\\');
    text
}

pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(48).map(|it| STANDARD.encode(it)).collect();
    let body = lines.join("\n");
    format!("{BEGIN} {label}{DASHES}\n{body}\n{END} {label}{DASHES}\n")
}
