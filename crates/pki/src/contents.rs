//! The contents of a keystore or truststore, independent of its format.

/// The keys and DER-encoded certificates of one file or inline value.
#[derive(Default)]
pub struct Contents {
    pub keys: Vec<StoredKey>,
    /// The certificates that may belong to a key.
    pub certificates: Vec<Vec<u8>>,
    /// The certificates that are trusted if the store is used as a truststore.
    pub trusted: Vec<Vec<u8>>,
    /// Whether `certificates` is an unordered set, as in PKCS#12, and not a chain.
    pub is_unordered: bool,
}

/// A private key that may still be encrypted. A truststore's keys are never decrypted.
pub struct StoredKey {
    pub alias: Option<String>,
    /// PKCS#1, SEC1, PKCS#8 or encrypted PKCS#8.
    pub der: Vec<u8>,
}

/// A password, and the setting that provides it.
#[derive(Clone, Copy)]
pub struct Password<'a> {
    pub setting: &'static str,
    pub value: Option<&'a str>,
}

impl Password<'_> {
    pub fn text(&self) -> &str {
        self.value.unwrap_or("")
    }

    /// The encoding that JKS and PKCS#12 use.
    pub fn utf16(&self) -> Vec<u8> {
        self.text()
            .encode_utf16()
            .flat_map(u16::to_be_bytes)
            .collect()
    }

    /// The message for a failure to open `object` with this password.
    pub fn rejected(&self, object: &str) -> String {
        let setting = self.setting;
        match self.value {
            Some(_) => format!("wrong password for {object}, or corrupt data; check {setting}"),
            None => format!("{object} is encrypted; set {setting}"),
        }
    }
}
