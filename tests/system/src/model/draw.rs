//! Random sequences of operations: few keys, so that they meet, and a liking for edges.

use super::condition::{Date, ReadCondition, Tag, Validator, WriteCondition};
use super::digest::{Algorithm, Kind, Promise};
use super::labels::{Labels, Tags};
use super::operation::{
    At, BUCKETS, Content, Described, Directive, KEYS, Listing, Operation, Read, Shown, ShownParts,
    Version,
};
use super::range::Range;
use super::upload::PART_BYTES_MIN;
use crate::random::Random;

/// Draws the operations of a seed. `has_large`: some bodies have 5 MiB, without which no upload of several parts ends.
#[must_use]
pub fn operations(seed: u64, count: usize, has_large: bool) -> Vec<Operation> {
    let mut draw = Draw::new(seed, has_large);
    let mut operations: Vec<Operation> = Vec::with_capacity(count);
    // Nearly all else needs one.
    operations.push(Operation::CreateBucket { bucket: 0 });
    while operations.len() < count {
        match has_large && draw.random.chance(5) {
            true => operations.extend(draw.two_parts()),
            false => operations.push(draw.operation()),
        }
    }
    operations
}

struct Draw {
    random: Random,
    /// Those of this sequence: the fewer, the more they are to each other.
    keys: Vec<usize>,
    /// The checksums that uploads were begun with; their numbers count from 1.
    uploads: Vec<Option<Kind>>,
    has_large: bool,
}

const ALGORITHMS: [Algorithm; 4] = [
    Algorithm::Crc32,
    Algorithm::Crc32c,
    Algorithm::Crc64,
    Algorithm::Sha256,
];

impl Draw {
    fn new(seed: u64, has_large: bool) -> Self {
        let mut random = Random::new(seed);
        let count = random.between(2, 8);
        let keys = (0..count).map(|_| random.index(KEYS.len())).collect();
        Self {
            random,
            keys,
            uploads: Vec::new(),
            has_large,
        }
    }

    fn operation(&mut self) -> Operation {
        let operation = self.once();
        let may_be_tried_again = match &operation {
            // A copy in place changes its source, of which something may have been demanded.
            Operation::Copy { from, to, .. } => from != to,
            Operation::Put { .. }
            | Operation::SetTags { .. }
            | Operation::Delete { .. }
            | Operation::CreateUpload { .. }
            | Operation::UploadPart { .. }
            | Operation::Complete { .. }
            | Operation::Abort { .. } => true,
            _ => false,
        };
        match may_be_tried_again && self.random.chance(150) {
            true => Operation::Twice(Box::new(operation)),
            false => operation,
        }
    }

    fn once(&mut self) -> Operation {
        match self.random.weighted(&[7, 20, 20, 2, 8, 4, 8, 12, 8, 14]) {
            0 => self.of_bucket(),
            1 => self.put(),
            2 => self.get(),
            3 => Operation::Attributes {
                at: self.at(),
                version: self.version(),
                parts: self.shown_parts(),
            },
            4 => Operation::Delete {
                at: self.at(),
                version: self.version(),
                condition: self.write_condition(),
            },
            5 => self.delete_many(),
            6 => self.copy(),
            7 => self.list(),
            8 => self.of_tags(),
            _ => self.of_upload(),
        }
    }

    fn bucket(&mut self) -> usize {
        // The second is there less often than not.
        usize::from(self.random.chance(150)).min(BUCKETS - 1)
    }

    fn at(&mut self) -> At {
        At {
            bucket: self.bucket(),
            key: self.random.pick(&self.keys),
        }
    }

    fn maybe<T>(&mut self, permille: u64, draw: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.random.chance(permille).then(|| draw(self))
    }

    fn version(&mut self) -> Version {
        match self.random.weighted(&[20, 3, 1]) {
            0 => Version::Latest,
            1 => Version::Null,
            _ => Version::Unknown,
        }
    }

    fn of_bucket(&mut self) -> Operation {
        let bucket = self.random.index(BUCKETS);
        match self.random.weighted(&[4, 2, 3, 1]) {
            0 => Operation::CreateBucket { bucket },
            1 => Operation::HeadBucket { bucket },
            2 => Operation::DeleteBucket { bucket },
            _ => Operation::ListBuckets {
                max: self.maybe(500, |it| it.random.index(3) + 1),
            },
        }
    }

    fn content(&mut self) -> Content {
        let len = match self.random.weighted(&[12, 30, 20, 4, 2]) {
            0 => 0,
            1 => self.random.between(1, 20),
            2 => self.random.between(21, 9_000),
            // Around what is kept beside the key's record.
            3 => self.random.between((128 << 10) - 1, (128 << 10) + 1),
            _ => self.random.between(200_000, 300_000),
        };
        Content {
            first: u8::try_from(self.random.below(4)).unwrap_or(0),
            len: usize::try_from(len).unwrap_or(0),
        }
    }

    fn described(&mut self) -> Described {
        const ALL: [(&str, &str); 10] = [
            ("content-type", "text/plain; charset=utf-8"),
            ("cache-control", "no-cache"),
            ("content-disposition", "attachment; filename=\"\u{fc}.txt\""),
            ("content-encoding", "gzip"),
            ("content-language", "de, en"),
            ("expires", "not a date"),
            ("x-amz-meta-a", "1"),
            ("x-amz-meta-empty", ""),
            ("x-amz-meta-two-words_3", "a,b;c=\"d\""),
            ("x-amz-meta-utf8", "\u{e9}\u{1f600}"),
        ];
        let permille = self.random.pick(&[0, 0, 200, 500]);
        let all = ALL.iter().copied();
        all.filter(|_| self.random.chance(permille)).collect()
    }

    fn class(&mut self) -> &'static str {
        self.random
            .pick(&["STANDARD", "STANDARD_IA", "REDUCED_REDUNDANCY", "GLACIER"])
    }

    fn tags(&mut self) -> Tags {
        const ALL: [(&str, &str); 4] = [
            ("a", "1"),
            ("a b/+=@", "-._: x"),
            ("empty", ""),
            ("\u{e9}", "\u{4e2d}"),
        ];
        let all = ALL.iter().copied();
        all.filter(|_| self.random.chance(400)).collect()
    }

    fn labels(&mut self) -> Labels {
        Labels {
            class: self.maybe(150, Self::class),
            tags: self.maybe(200, Self::tags).unwrap_or_default(),
        }
    }

    fn of_tags(&mut self) -> Operation {
        let bucket = self.bucket();
        match self.random.weighted(&[4, 6, 1, 1]) {
            0 => Operation::GetTags {
                at: self.at(),
                version: self.version(),
            },
            1 => Operation::SetTags {
                at: self.at(),
                version: self.version(),
                tags: self.maybe(800, Self::tags),
            },
            2 => Operation::GetBucketTags { bucket },
            _ => Operation::SetBucketTags {
                bucket,
                tags: self.maybe(800, Self::tags),
            },
        }
    }

    fn promise(&mut self) -> Promise {
        let is_right = !self.random.chance(200);
        match self.random.weighted(&[12, 2, 4]) {
            0 => Promise::None,
            1 => Promise::Md5(is_right),
            _ => Promise::Checksum(self.random.pick(&ALGORITHMS), is_right),
        }
    }

    fn tag(&mut self) -> Tag {
        self.random.pick(&[
            Tag::Current,
            Tag::Current,
            Tag::Bare,
            Tag::List,
            Tag::Any,
            Tag::Weak,
            Tag::Other,
            Tag::Other,
        ])
    }

    fn date(&mut self) -> Date {
        self.random
            .pick(&[Date::Before, Date::Same, Date::After, Date::Garbage])
    }

    fn write_condition(&mut self) -> WriteCondition {
        match self.random.weighted(&[28, 10, 8, 1, 1, 1]) {
            0 => WriteCondition::None,
            1 => WriteCondition::Match(self.tag()),
            2 => WriteCondition::Absent,
            3 => WriteCondition::NoneMatch,
            4 => WriteCondition::Both,
            _ => WriteCondition::Date,
        }
    }

    fn read_condition(&mut self) -> ReadCondition {
        let permille = self.random.pick(&[0, 0, 300, 600]);
        ReadCondition {
            if_match: self.maybe(permille, Self::tag),
            if_none_match: self.maybe(permille, Self::tag),
            if_modified_since: self.maybe(permille, Self::date),
            if_unmodified_since: self.maybe(permille, Self::date),
        }
    }

    fn put(&mut self) -> Operation {
        Operation::Put {
            at: self.at(),
            body: self.content(),
            described: self.described(),
            labels: self.labels(),
            promise: self.promise(),
            condition: self.write_condition(),
        }
    }

    fn offset(&mut self) -> usize {
        let near = self.random.between(0, 25);
        let far = self.random.between(0, 300_000);
        let all = self.random.pick(&[near, near, far, 0, u64::from(u32::MAX)]);
        usize::try_from(all).unwrap_or(0)
    }

    fn range(&mut self) -> Range {
        match self.random.weighted(&[4, 2, 2, 1]) {
            0 => Range::Between(self.offset(), self.offset()),
            1 => Range::From(self.offset()),
            2 => Range::Last(self.offset()),
            _ => Range::Odd(self.random.pick(&[
                "bytes=0-1,3-4",
                "items=0-1",
                "bytes=",
                "bytes=a-b",
                "garbage",
            ])),
        }
    }

    fn get(&mut self) -> Operation {
        let range = self.maybe(300, Self::range);
        Operation::Get {
            at: self.at(),
            read: Read {
                is_head: self.random.chance(300),
                version: self.version(),
                condition: self.read_condition(),
                range,
                if_range: range.and_then(|_| self.maybe(300, Self::validator)),
                part: self.maybe(100, |it| it.random.index(4) + 1),
                shows_checksum: self.random.chance(300),
                overrides: self.overrides(),
            },
        }
    }

    fn validator(&mut self) -> Validator {
        match self.random.chance(500) {
            true => Validator::Tag(self.tag()),
            false => Validator::Date(self.date()),
        }
    }

    fn overrides(&mut self) -> Described {
        const ALL: [(&str, &str); 4] = [
            ("content-type", "application/x-a; b=\"c\""),
            ("content-disposition", "attachment; filename=\"a b.txt\""),
            ("cache-control", "max-age=1"),
            ("expires", "0"),
        ];
        let permille = self.random.pick(&[0, 0, 0, 400]);
        let all = ALL.iter().copied();
        all.filter(|_| self.random.chance(permille)).collect()
    }

    fn delete_many(&mut self) -> Operation {
        let mut keys: Vec<(usize, Option<Tag>)> = Vec::new();
        for _ in 0..self.random.between(1, 4) {
            let key = self.random.pick(&self.keys);
            // Entries are carried out in any order, so each key comes once.
            if keys.iter().all(|it| it.0 != key) {
                keys.push((key, self.maybe(300, Self::tag)));
            }
        }
        Operation::DeleteMany {
            bucket: self.bucket(),
            keys,
            version: self.random.pick(&[Version::Latest, Version::Null]),
            is_quiet: self.random.chance(300),
        }
    }

    fn copy(&mut self) -> Operation {
        Operation::Copy {
            from: self.at(),
            to: self.at(),
            directive: match self.random.weighted(&[8, 3, 8]) {
                0 => Directive::Implied,
                1 => Directive::Copy(self.described()),
                _ => Directive::Replace(self.described()),
            },
            class: self.maybe(150, Self::class),
            tags: self.maybe(200, Self::tags),
            algorithm: self.maybe(200, |it| it.random.pick(&ALGORITHMS)),
            source: self.read_condition(),
            condition: self.write_condition(),
        }
    }

    fn shown(&mut self) -> Shown {
        let key = KEYS[self.random.pick(&self.keys)];
        Shown {
            prefix: self.maybe(400, |it| {
                it.random.pick(&["a", "a/", "a//", "b", "\u{e9}", "x", ""])
            }),
            delimiter: self.maybe(500, |it| it.random.pick(&["/", "/", "/", "b", "//", " "])),
            max: self.maybe(600, |it| it.random.pick(&[0, 1, 1, 2, 2, 3, 1_000, 2_000])),
            after: self.maybe(300, |it| {
                it.random.pick(&[key, key, "a/", "a/b/", "a", "zz", ""])
            }),
            is_encoded: self.random.chance(500),
        }
    }

    fn shown_parts(&mut self) -> ShownParts {
        ShownParts {
            max: self.maybe(400, |it| it.random.index(4)),
            after: self.maybe(200, |it| it.random.index(4)),
        }
    }

    fn list(&mut self) -> Operation {
        let shows_owner = self.random.chance(300);
        Operation::List {
            bucket: self.bucket(),
            listing: self.random.pick(&[
                Listing::Objects,
                Listing::ObjectsV2 { shows_owner },
                Listing::ObjectsV2 { shows_owner },
                Listing::Versions,
            ]),
            shown: self.shown(),
        }
    }

    fn upload(&mut self) -> usize {
        // The last ones most of all, and now and then one that never was.
        let back = self.random.pick(&[0, 0, 0, 1, 1, 2, 3]);
        self.uploads.len().saturating_sub(back)
    }

    fn number(&mut self) -> usize {
        self.random.pick(&[1, 1, 2, 2, 3, 9_999, 10_000])
    }

    fn of_upload(&mut self) -> Operation {
        match self.random.weighted(&[10, 16, 4, 14, 3, 3, 3]) {
            0 => self.create_upload(),
            1 => {
                let mut body = self.content();
                if self.has_large && self.random.chance(60) {
                    body.len = PART_BYTES_MIN + self.random.index(2);
                }
                let upload = self.upload();
                Operation::UploadPart {
                    upload,
                    number: self.number(),
                    body,
                    promise: self.promise_of_part(upload),
                }
            }
            2 => {
                let first = self.offset();
                Operation::CopyPart {
                    upload: self.upload(),
                    number: self.number(),
                    from: self.at(),
                    range: self.maybe(400, |it| (first, first + it.offset())),
                }
            }
            3 => self.complete(),
            4 => Operation::Abort {
                upload: self.upload(),
            },
            5 => Operation::ListParts {
                upload: self.upload(),
                parts: self.shown_parts(),
                is_encoded: self.random.chance(300),
            },
            _ => Operation::ListUploads {
                bucket: self.bucket(),
                shown: self.shown(),
            },
        }
    }

    fn create_upload(&mut self) -> Operation {
        let kind = self.maybe(500, Self::kind);
        self.uploads.push(kind);
        Operation::CreateUpload {
            at: self.at(),
            upload: self.uploads.len(),
            described: self.described(),
            labels: self.labels(),
            kind,
        }
    }

    /// An object of two parts, which chance alone would hardly make.
    fn two_parts(&mut self) -> [Operation; 4] {
        let create = self.create_upload();
        let upload = self.uploads.len();
        let mut part = |number, least| {
            let mut body = self.content();
            body.len += least;
            Operation::UploadPart {
                upload,
                number,
                body,
                promise: self.least_promise(upload),
            }
        };
        [
            create,
            part(2, PART_BYTES_MIN),
            part(5, 0),
            Operation::Complete {
                upload,
                parts: vec![(2, Tag::Current), (5, Tag::Bare)],
                names_checksums: true,
                size: Some(true),
                condition: WriteCondition::None,
            },
        ]
    }

    fn kind(&mut self) -> Kind {
        let algorithm = self.random.pick(&ALGORITHMS);
        let implied = Kind {
            algorithm,
            is_composite: algorithm != Algorithm::Crc64,
        };
        match self.random.chance(200) {
            true => Kind {
                is_composite: !implied.is_composite,
                ..implied
            },
            false => implied,
        }
    }

    /// Of the upload's algorithm, or now and then of another. An upload that was begun without one takes parts with any,
    /// which S3 does not: those are left out.
    fn promise_of_part(&mut self, upload: usize) -> Promise {
        let begun = upload.checked_sub(1).and_then(|at| self.uploads.get(at));
        let kind = begun.copied().flatten();
        match self.promise() {
            Promise::Checksum(_, is_right) if kind.is_none() => {
                Promise::Checksum(Algorithm::Crc64, is_right)
            }
            Promise::Checksum(other, is_right) => {
                let own = kind.map_or(other, |it| it.algorithm);
                let algorithm = self.random.pick(&[own, own, own, other]);
                Promise::Checksum(algorithm, is_right)
            }
            Promise::None => self.least_promise(upload),
            promise => promise,
        }
    }

    /// The checksum without which the upload refuses a part, if any.
    fn least_promise(&self, upload: usize) -> Promise {
        let begun = upload.checked_sub(1).and_then(|at| self.uploads.get(at));
        let composite = begun.copied().flatten().filter(|kind| kind.is_composite);
        composite.map_or(Promise::None, |kind| {
            Promise::Checksum(kind.algorithm, true)
        })
    }

    fn complete(&mut self) -> Operation {
        let mut parts: Vec<(usize, Tag)> = Vec::new();
        for _ in 0..self.random.pick(&[0, 1, 1, 1, 1, 2, 2, 3]) {
            let tag = self.random.pick(&[
                Tag::Current,
                Tag::Current,
                Tag::Current,
                Tag::Bare,
                Tag::Other,
            ]);
            parts.push((self.number(), tag));
        }
        if self.random.chance(900) {
            parts.sort_by_key(|it| it.0);
            parts.dedup_by_key(|it| it.0);
        }
        Operation::Complete {
            upload: self.upload(),
            parts,
            names_checksums: self.random.chance(800),
            size: self.maybe(200, |it| !it.random.chance(200)),
            condition: self.write_condition(),
        }
    }
}
