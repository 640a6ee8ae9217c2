//! The examples in `deploy` are valid for this release, and fit together.
#![allow(clippy::unwrap_used, reason = "test code")]

use crate::gateway::GatewayArgs;
use crate::node::NodeArgs;
use crate::server::ServerArgs;
use crate::settings::{self, DurationArg};
use ringfort_gateway::config::GatewayConfig;

#[test]
fn every_example_is_read() {
    settings::parse::<ServerArgs>(include_str!("../../deploy/config/server.toml")).unwrap();
    let node: NodeArgs = settings::parse(include_str!("../../deploy/config/node.toml")).unwrap();
    assert_eq!(node.disk.len(), 2);
    settings::parse::<GatewayArgs>(include_str!("../../deploy/config/gateway.toml")).unwrap();
    assert!(settings::parse::<NodeArgs>(include_str!("../../deploy/config/server.toml")).is_err());
}

#[test]
fn the_nodes_unit_waits_for_the_disks_of_its_settings_and_opens_them() {
    let node: NodeArgs = settings::parse(include_str!("../../deploy/config/node.toml")).unwrap();
    let unit = include_str!("../../deploy/systemd/ringfort-node.service");
    let names = |key: &str, wanted: &str| {
        let lines = unit.lines().filter_map(|line| line.strip_prefix(key));
        lines.flat_map(str::split_whitespace).any(|it| it == wanted)
    };
    for disk in &node.disk {
        let path = disk.parent().unwrap().to_str().unwrap();
        let mount = format!("{}.mount", path[1..].replace('/', "-"));
        assert!(
            names("Wants=", &mount) && names("After=", &mount),
            "{mount}"
        );
        assert!(names("ReadWritePaths=", &format!("-{path}")), "{path}");
    }
}

#[test]
fn the_proxy_waits_for_a_client_as_long_as_a_gateway_does() {
    let proxy = include_str!("../../deploy/haproxy/haproxy.cfg");
    let lines = proxy.lines().map(str::trim);
    let waits: Vec<DurationArg> = lines
        .filter_map(|line| line.strip_prefix("timeout client ")?.parse().ok())
        .collect();
    assert!(waits[0].0 >= GatewayConfig::default().download_stall_timeout);
}

fn has_line(file: &str, wanted: &str) -> bool {
    file.lines().any(|line| line.trim() == wanted)
}

#[test]
fn the_units_never_stop_restarting_and_have_a_state_folder() {
    for unit in [
        include_str!("../../deploy/systemd/ringfort-gateway.service"),
        include_str!("../../deploy/systemd/ringfort-node.service"),
        include_str!("../../deploy/systemd/ringfort-server.service"),
    ] {
        let is_state =
            |it: &str| it.starts_with("StateDirectory=") && it.ends_with(" ringfort-state");
        // A unit whose requirement fails is not started again.
        assert!(unit.lines().any(is_state) && !unit.contains("\nRequires"));
        // systemd ignores the limit in any other section.
        let (general, service) = unit.split_once("[Service]").unwrap();
        assert!(has_line(general, "StartLimitIntervalSec=0"), "{unit}");
        assert!(has_line(service, "Restart=on-failure"), "{unit}");
    }
}

#[test]
fn the_compose_file_gives_no_privileges() {
    let compose = include_str!("../../deploy/compose/compose.yaml");
    for line in [
        r#"user: "10001:10001""#,
        "read_only: true",
        r#"cap_drop: ["ALL"]"#,
        r#"security_opt: ["no-new-privileges:true"]"#,
    ] {
        assert!(has_line(compose, line), "{line}");
    }
}

#[test]
fn run_server_builds_what_the_lock_file_names() {
    let mut lines = include_str!("../../run-server").lines();
    let build = lines.find(|line| line.trim_start().starts_with("cargo build "));
    assert!(build.unwrap().contains(" --locked "));
}

/// No node is ready before it has reached the others.
#[test]
fn the_charts_nodes_start_and_find_each_other_before_they_are_ready() {
    let nodes = include_str!("../../deploy/helm/ringfort/templates/nodes.yaml");
    assert!(has_line(nodes, "podManagementPolicy: Parallel"));
    let services = include_str!("../../deploy/helm/ringfort/templates/services.yaml");
    let mut services = services.split("\n---\n");
    let of_nodes = services.find(|it| has_line(it, "name: {{ .Release.Name }}-node"));
    assert!(has_line(
        of_nodes.unwrap(),
        "publishNotReadyAddresses: true"
    ));
}
