//! `ottla storage info`, in the words of Kafka's tool.

use std::io::ErrorKind;

use ottla_config::BrokerConfig;
use ottla_env::os::OsDisk;
use ottla_env::{Disk, FileKind};
use ottla_log::data_dir::read_identity;
use ottla_log::kafka_dir::meta_properties::MetaProperties;
use ottla_tools::exit::Exit;
use ottla_tools::output;

/// Prints the directories, their ids and their problems. Fails if there is a problem.
pub(super) fn run(config: &BrokerConfig) -> Exit {
    let mut directories = super::directories(config);
    directories.sort();
    let mut found = Vec::new();
    let mut problems = Vec::new();
    let mut first: Option<MetaProperties> = None;
    for path in directories {
        let name = path.display();
        let problem = match OsDisk.metadata(path) {
            Ok(metadata) if metadata.kind == FileKind::Dir => None,
            Ok(_) => Some(format!("{name} is not a directory")),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Some(format!("{name} does not exist"))
            }
            Err(error) => Some(format!("cannot look at {name}: {error}")),
        };
        if let Some(problem) = problem {
            problems.push(problem);
            continue;
        }
        found.push(name.to_string());
        match (read_identity(&OsDisk, path), &first) {
            (Err(error), _) => problems.push(error.to_string()),
            (Ok(None), _) => problems.push(format!("{name} is not formatted.")),
            (Ok(identity), None) => first = identity,
            (Ok(Some(one)), Some(first)) if one.cluster_id != first.cluster_id => {
                problems.push("Mismatched cluster IDs between storage directories.".to_owned());
            }
            (Ok(Some(one)), Some(first)) if one.node_id != first.node_id => {
                problems.push("Mismatched node IDs between storage directories.".to_owned());
            }
            (Ok(Some(_)), Some(_)) => {}
        }
    }
    print_list("log directory", "log directories", &found);
    if let Some(MetaProperties { cluster_id, node_id, directory_id }) = first {
        let directory = directory_id.map_or(String::new(), |id| format!("directory.id={id}, "));
        output::print(&format!(
            "Found metadata: {{cluster.id={cluster_id}, {directory}node.id={node_id}, version=1}}\n\n"
        ));
    }
    print_list("problem", "problems", &problems);
    if problems.is_empty() { Exit::Done } else { Exit::Failed }
}

fn print_list(one: &str, several: &str, lines: &[String]) {
    if !lines.is_empty() {
        let title = if lines.len() == 1 { one } else { several };
        output::print(&format!("Found {title}:\n  {}\n\n", lines.join("\n  ")));
    }
}
