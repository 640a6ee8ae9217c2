//! How the layout and a plan look on a terminal.

use crate::commands::output::{Column, bytes, print_columns, print_table, span};
use crate::commands::preview::print_effect;
use ringfort_admin_api::capacity::CapacityState;
use ringfort_admin_api::layout::{
    Evenness, LayoutClass, LayoutDisk, LayoutNode, LayoutPlan, LayoutState, PlannedDisk,
};

/// Disks that a plan lists; of more, the busiest.
const DISKS_MAX: usize = 30;

/// Shows a layout.
pub(crate) fn print_layout(layout: &LayoutState) {
    outln!("cluster     {}", layout.cluster_id);
    outln!(
        "layout      version {}, era {}, feature level {}",
        layout.version,
        layout.era,
        layout.level
    );
    outln!(
        "partitions  {} with {} replicas, {} moving{}",
        layout.partitions,
        layout.replicas,
        layout.moving,
        match layout.is_balancing_paused {
            true => "; balancing is PAUSED",
            false => "",
        }
    );
    for class in &layout.classes {
        outln!("class       {}", class_line(class));
    }
    print_capacity(&layout.capacity);
    let before = match layout.control_before.is_empty() {
        true => String::new(),
        false => format!(", replacing {}", layout.control_before.join(", ")),
    };
    outln!("control set {}{before}", layout.control.join(", "));
    outln!("balance     {}", balance(&layout.evenness));
    outln!("copies      {}\n", apart(&layout.evenness));
    let header = [
        "NODE",
        "ZONE",
        "STATE",
        "DISK",
        "WEIGHT",
        "SIZE",
        "PARTITIONS",
        "SHARE",
        "TO COPY",
    ];
    let rows = layout.nodes.iter().flat_map(|node| {
        let disks = node.disks.iter();
        disks.map(move |disk| disk_row(node, disk))
    });
    print_table(&header, rows.collect());
}

/// Shows how much fits and what can fail.
pub(crate) fn print_capacity(capacity: &CapacityState) {
    for storage in &capacity.bodies {
        let mut scheme = storage.scheme();
        if !storage.zones.is_empty() {
            scheme += &format!(" in {}", storage.zones.join(", "));
        }
        let usable = storage.room();
        outln!(
            "bodies      {}, {scheme}: {usable}; {}",
            storage.class,
            capacity.of_objects(storage)
        );
    }
    if !capacity.bodies.is_empty() {
        outln!(
            "rows        names, metadata and small objects: {}",
            capacity.rows
        );
    }
    if let Some(shared) = &capacity.shared_hardware {
        outln!("hardware    {shared}");
    }
}

fn class_line(class: &LayoutClass) -> String {
    let replicas = match class.replicas {
        None => "as many replicas as STANDARD".to_owned(),
        Some(1) => "one replica".to_owned(),
        Some(more) => format!("{more} replicas"),
    };
    let zones = match class.zones.is_empty() {
        true => "any zone".to_owned(),
        false => class.zones.join(", "),
    };
    format!(
        "{}: {replicas}, in {zones}; {} partitions of its own",
        class.name, class.partitions
    )
}

fn disk_row(node: &LayoutNode, disk: &LayoutDisk) -> Vec<String> {
    let standing = match disk.standing.as_str() {
        "in" => node.standing.clone(),
        _ => format!("disk {}", disk.standing),
    };
    vec![
        node.name.clone(),
        if node.zone.is_empty() {
            "-"
        } else {
            &node.zone
        }
        .to_owned(),
        standing,
        disk.id.chars().take(8).collect(),
        bytes(disk.weight_bytes),
        bytes(disk.size_bytes),
        disk.partitions.to_string(),
        disk.share.to_string(),
        disk.coming.to_string(),
    ]
}

/// Hundredths of a percent, as people read them.
pub(crate) fn percent(hundredths: u64) -> String {
    format!("{}.{:02} %", hundredths / 100, hundredths % 100)
}

fn balance(evenness: &Evenness) -> String {
    format!(
        "every disk is within {} of its share by weight, and within {} of what the zones allow",
        percent(evenness.off_weight),
        percent(evenness.off_share)
    )
}

fn apart(evenness: &Evenness) -> String {
    let is_kept = evenness.zones >= evenness.zones_possible;
    let mut text = format!(
        "each partition is on at least {} nodes and in at least {} of {} possible zones: the zone rule is {}",
        evenness.nodes,
        evenness.zones,
        evenness.zones_possible,
        if is_kept { "kept" } else { "VIOLATED" }
    );
    if evenness.incomplete > 0 {
        text += &format!("; {} partitions LACK REPLICAS", evenness.incomplete);
    }
    text
}

/// Shows a plan.
pub(crate) fn print_plan(plan: &LayoutPlan) {
    if plan.replicas == 0 {
        outln!("nothing moves");
    } else {
        outln!(
            "moves       {} replicas of {} partitions; the minimum for this balance is {}",
            plan.replicas,
            plan.partitions,
            plan.replicas_least
        );
        outln!(
            "data        {}, about {} per replica",
            bytes(plan.bytes),
            bytes(plan.replica_bytes)
        );
        outln!(
            "duration    {}: {} into the busiest node at {} per second",
            span(plan.seconds),
            bytes(plan.busiest_node_bytes),
            bytes(plan.node_bytes_per_s)
        );
    }
    outln!("now         {}", balance(&plan.before));
    outln!("afterwards  {}", balance(&plan.after));
    outln!("copies      {}", apart(&plan.after));
    print_capacity(&plan.capacity);
    if let Some(effect) = &plan.effect {
        outln!("gives up    {}", plan.given_up.join(", "));
        print_effect(effect);
    }
    for warning in &plan.warnings {
        outln!("WARNING     {warning}");
    }
    if plan.disks.is_empty() {
        return;
    }
    let mut disks = plan.disks.clone();
    if disks.len() > DISKS_MAX {
        disks.sort_by_key(|disk| std::cmp::Reverse(disk.bytes_in.max(disk.bytes_out)));
        disks.truncate(DISKS_MAX);
        let all = plan.disks.len();
        outln!("\nThe busiest {DISKS_MAX} of {all} disks (--json shows all):");
    } else {
        outln!("");
    }
    let columns: &[Column<PlannedDisk>] = &[
        ("NODE", |it| it.node.clone()),
        ("DISK", |it| it.disk.chars().take(8).collect()),
        ("WEIGHT", |it| bytes(it.weight_bytes)),
        ("PARTITIONS", |it| it.partitions_before.to_string()),
        ("AFTERWARDS", |it| it.partitions_after.to_string()),
        ("IN", |it| bytes(it.bytes_in)),
        ("OUT", |it| bytes(it.bytes_out)),
    ];
    print_columns(columns, &disks);
}
