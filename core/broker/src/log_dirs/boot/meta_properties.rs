//! `meta.properties`: the directory's identity, as Java properties. It is written once and last, so
//! a directory counts as formatted only when all other files exist.

use std::collections::BTreeMap;

use ottla_machine::{CollectBTree, NodeId};
use ottla_metadata::config::properties;
use ottla_protocol::Uuid;

/// The contents of `meta.properties`, version 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// The cluster id. Kafka accepts any string, and Ottla generates UUIDs.
    pub cluster_id: String,
    /// The node that owns the directory.
    pub node_id: NodeId,
    /// The directory id. Together with the node id it identifies a voter.
    pub directory_id: Uuid,
}

impl MetaProperties {
    /// Parses the file, or returns an error message.
    pub fn parse(bytes: &[u8]) -> Result<MetaProperties, String> {
        let text = std::str::from_utf8(bytes)
            .map_err(|_| "meta.properties is not valid UTF-8".to_owned())?;
        let parsed = properties::parse(text)
            .map_err(|(line, why)| format!("meta.properties line {line}: {why}"))?;
        let pairs: BTreeMap<&str, &str> = parsed
            .iter()
            .map(|pair| (pair.key.as_str(), pair.value.as_str()))
            .collect_btree();
        let need = |key: &str| {
            pairs
                .get(key)
                .copied()
                .ok_or_else(|| format!("meta.properties has no {key}"))
        };
        let version = pairs.get("version").copied().unwrap_or("0");
        if version != "1" {
            return Err(format!(
                "meta.properties has version {version}, but only version 1 is supported"
            ));
        }
        let node_id = need("node.id")?;
        let directory_id = need("directory.id")?;
        Ok(MetaProperties {
            cluster_id: need("cluster.id")?.to_owned(),
            node_id: NodeId(node_id.parse().map_err(|_| {
                format!("meta.properties has an invalid node.id: {node_id} is not an integer")
            })?),
            directory_id: directory_id.parse().map_err(|_| {
                format!("meta.properties has an invalid directory.id: {directory_id} is not a UUID")
            })?,
        })
    }

    /// The file's bytes.
    pub fn print(&self) -> Vec<u8> {
        format!(
            "version=1\ncluster.id={}\nnode.id={}\ndirectory.id={}\n",
            self.cluster_id.replace('\\', "\\\\"),
            self.node_id,
            self.directory_id
        )
        .into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // As `kafka-storage format` of 4.3.1 wrote it.
    const KAFKA: &str = "#\n#Sat Nov 21 07:36:41 UTC 2026\nnode.id=1\ndirectory.id=ZhOtR48KSQisOqQ74ErAaw\nversion=1\ncluster.id=Ip6hSbp6TBigrc68cVDhzg\n";

    #[test]
    fn kafkas_file_parses_and_ours_round_trips() {
        let meta = MetaProperties::parse(KAFKA.as_bytes()).unwrap();
        assert_eq!(
            (meta.node_id, meta.cluster_id.as_str()),
            (NodeId(1), "Ip6hSbp6TBigrc68cVDhzg")
        );
        assert_eq!(MetaProperties::parse(&meta.print()), Ok(meta));
    }

    #[test]
    fn escaped_cluster_id_round_trips() {
        let text = KAFKA.replace("Ip6hSbp6TBigrc68cVDhzg", r"a\:b\\c");
        let meta = MetaProperties::parse(text.as_bytes()).unwrap();
        assert_eq!(meta.cluster_id, r"a:b\c");
        assert_eq!(MetaProperties::parse(&meta.print()), Ok(meta));
    }

    #[test]
    fn error_names_the_missing_or_invalid_property() {
        for (from, to, named) in [
            ("node.id=1", "node.id=x", "node.id"),
            ("directory.id=Z", "directory.id=!", "directory.id"),
            ("cluster.id", "cluster", "cluster.id"),
            ("version=1", "version=2", "version 2"),
            ("version=1", "", "version 0"),
        ] {
            let why = MetaProperties::parse(KAFKA.replace(from, to).as_bytes()).unwrap_err();
            assert!(why.contains(named), "{why}");
        }
    }
}
