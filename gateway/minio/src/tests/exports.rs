use super::{iam_files, pack};
use crate::{BucketDocuments, BucketExport, EXPORT_BYTES_MAX, IamExport};
use serde_json::json;

#[test]
fn an_export_may_have_been_packed_again() {
    let tables = json!({"users": {"ann": {"secretKey": "secret123", "status": "enabled"}}});
    for folder in [
        "iam-assets/",
        "",
        "old-iam-info/iam-assets/",
        "iam-assets\\",
    ] {
        let mut files = iam_files(folder, &tables);
        files[1].1.insert(0, '\u{feff}');
        files.push((
            "__MACOSX/iam-assets/._users.json".to_owned(),
            "\0".to_owned(),
        ));
        assert_eq!(IamExport::read(&pack(&files)).unwrap().users.len(), 1);
    }
    let mut documents = BucketDocuments::new();
    let zip = pack(&[("outer/one/quota.json".to_owned(), "{}".to_owned())]);
    BucketExport::read(&zip)
        .unwrap()
        .add_to("one", &mut documents);
    assert_eq!(documents.len(), 1);
}

#[test]
fn an_incomplete_or_ambiguous_export_is_refused() {
    let why = |zip: &[u8]| IamExport::read(zip).unwrap_err().to_string();
    let whole = iam_files("a/", &json!({}));
    assert!(why(&pack(&whole[..5])).contains("no group_mappings.json"));
    assert!(why(&pack(&whole)[..200]).contains("not a readable zip"));
    assert!(BucketExport::read(&pack(&whole)).is_err());
    assert!(why(&pack(&[whole, iam_files("b/", &json!({}))].concat())).contains("twice"));
    let malformed = why(&pack(&iam_files(
        "",
        &json!({"users": {"ann": "secret123"}}),
    )));
    assert!(malformed.contains("users.json") && !malformed.contains("secret123"));
}

#[test]
fn the_limit_counts_unpacked_bytes() {
    let one = pack(&[("a".to_owned(), " ".repeat(1 << 20))]);
    let mut one = zip::ZipArchive::new(std::io::Cursor::new(one)).unwrap();
    let mut many = zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
    for number in 0..=EXPORT_BYTES_MAX >> 20 {
        many.raw_copy_file_rename(one.by_index(0).unwrap(), number.to_string())
            .unwrap();
    }
    let refused = IamExport::read(many.finish().unwrap().get_ref()).unwrap_err();
    assert!(refused.to_string().contains("64 MiB"));
}
