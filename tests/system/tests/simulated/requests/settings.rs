//! Whatever a bucket's setting accepts, it returns.

use super::client::{as_root, element, elements, request};

#[test]
fn what_is_switched_off_is_read_back() {
    as_root(async |root| {
        let other = root.through(1);
        root.must(request("PUT /bucket")).await;
        let versioning = |inner: &str| {
            request("PUT /bucket?versioning").body(&format!(
                "<VersioningConfiguration>{inner}</VersioningConfiguration>"
            ))
        };
        root.must(versioning("")).await;
        let shown = other.must(request("GET /bucket?versioning")).await;
        assert!(elements(&shown, "MfaDelete").is_empty() && elements(&shown, "Status").is_empty());
        root.must(versioning(
            "<Status>Suspended</Status><MfaDelete>Disabled</MfaDelete>",
        ))
        .await;
        root.must(versioning("<Status>Enabled</Status>")).await;
        assert_eq!(root.status(versioning("")).await, 400);
        let shown = other.must(request("GET /bucket?versioning")).await;
        assert_eq!(
            ["Status", "MfaDelete"].map(|name| element(&shown, name)),
            ["Enabled", "Disabled"]
        );

        let accelerate = |status: &str| {
            request("PUT /bucket?accelerate").body(&format!(
                "<AccelerateConfiguration><Status>{status}</Status></AccelerateConfiguration>"
            ))
        };
        root.must(accelerate("Suspended")).await;
        assert_eq!(root.status(accelerate("Enabled")).await, 501);
        let shown = other.must(request("GET /bucket?accelerate")).await;
        assert_eq!(element(&shown, "Status"), "Suspended");

        let time = "<ReplicationTime><Status>Disabled</Status><Time><Minutes>15</Minutes></Time></ReplicationTime>";
        for (option, minutes) in [("", 0), (time, 1), ("", 0)] {
            let rule = format!(
                "<Prefix/><Status>Disabled</Status><Destination><Bucket>arn:aws:s3:::other</Bucket>{option}</Destination>"
            );
            let document = format!(
                "<ReplicationConfiguration><Role>remote</Role><Rule>{rule}</Rule></ReplicationConfiguration>"
            );
            root.must(request("PUT /bucket?replication").body(&document))
                .await;
            let shown = other.must(request("GET /bucket?replication")).await;
            assert_eq!(elements(&shown, "Minutes"), vec!["15"; minutes]);
        }
    });
}
