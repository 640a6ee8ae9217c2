// Calls each method of minio-go. ../test_minio_sdks.py describes the input and the output.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/cors"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
	"github.com/minio/minio-go/v7/pkg/notification"
	"github.com/minio/minio-go/v7/pkg/policy"
	"github.com/minio/minio-go/v7/pkg/replication"
	"github.com/minio/minio-go/v7/pkg/sse"
	"github.com/minio/minio-go/v7/pkg/tags"
)

type (
	putOptions  = minio.PutObjectOptions
	getOptions  = minio.GetObjectOptions
	listOptions = minio.ListObjectsOptions
	source      = minio.CopySrcOptions
	destination = minio.CopyDestOptions
)

const partSize = 5 << 20

var (
	endpoint   = must(url.Parse(os.Getenv("ENDPOINT")))
	client     = connect(false)
	small, big = must(os.ReadFile("small")), must(os.ReadFile("big"))
	future     = time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)
	metadata   = map[string]string{"Colour": "deep blue"}
	tagMap     = map[string]string{"a b": "c+d/e", "empty": ""}
	tagSet     = must(tags.NewTags(tagMap, true))
)

func main() {
	printJSON(methods())
	for _, group := range []func(){buckets, objects, uploads, listings, versions, locks, settings, links, extensions, checksums} {
		group()
	}
}

func connect(hasTrailers bool) *minio.Client {
	return must(minio.New(endpoint.Host, &minio.Options{
		Creds:  credentials.NewStaticV4(os.Getenv("ACCESS_KEY"), os.Getenv("SECRET_KEY"), ""),
		Secure: endpoint.Scheme == "https", BucketLookup: minio.BucketLookupPath, TrailingHeaders: hasTrailers,
	}))
}

func put(label, bucket, key string, body []byte, options putOptions) (version string) {
	options.PartSize = partSize
	return call("PutObject "+label, bucket, key, bytes.NewReader(body), int64(len(body)), options).(minio.UploadInfo).VersionID
}

// each calls several methods with the same arguments.
func each(methods, label string, args ...any) {
	for _, method := range strings.Fields(methods) {
		call(strings.TrimSpace(method+" "+label), args...)
	}
}

func from(key string) source    { return source{Bucket: "plain", Object: key} }
func to(key string) destination { return destination{Bucket: "plain", Object: key} }

func channel[T any](items ...T) chan T {
	filled := make(chan T, len(items))
	for _, item := range items {
		filled <- item
	}
	close(filled)
	return filled
}

func buckets() {
	for _, name := range []string{"plain", "versions", "settings", "gone"} {
		call("MakeBucket "+name, name)
	}
	call("MakeBucket again", "plain")
	call("MakeBucket locked", "locked", minio.MakeBucketOptions{Region: "us-east-1", ObjectLocking: true})
	each("BucketExists RemoveBucket", "empty", "gone")
	each("BucketExists RemoveBucket GetBucketLocation ListObjects", "missing", "gone")
	each("GetBucketLocation RemoveBucket RemoveBucketWithOptions", "full", "seeded")
	call("ListBuckets")
}

func objects() {
	options := putOptions{UserMetadata: metadata, UserTags: tagMap, ContentType: "text/csv", CacheControl: "no-cache", Expires: future}
	for key, body := range map[string][]byte{"empty": nil, "small": small, "big": big} {
		put(key, "plain", key, body, options)
		each("StatObject GetObject Core.GetObject GetObjectAttributes", key, "plain", key)
		call("CopyObject "+key, to("copy-"+key), from(key))
	}
	call("PutObject stream", "plain", "stream", bytes.NewBuffer(big), int64(-1), putOptions{PartSize: partSize})
	put("md5", "plain", "md5", big, putOptions{SendContentMd5: true, DisableContentSha256: true})
	put("no bucket", "gone", "a", small, options)
	options.SetMatchETagExcept("*")
	put("condition parts", "plain", "absent", big, options)
	put("condition", "plain", "small", small, options)
	odd := putOptions{UserMetadata: map[string]string{"file_name": "ä 日本"}, ContentDisposition: "inline; filename=ä"}
	put("odd metadata", "plain", "odd", small, odd)
	call("StatObject odd metadata", "plain", "odd")
	call("StatObject no bucket", "gone", "a")
	call("Core.PutObject", "plain", "core", bytes.NewReader(small), int64(len(small)))
	call("FPutObject", "plain", "file ä+%", "big")
	call("FGetObject", "plain", "file ä+%", "download")
	for label, header := range map[string][2]string{
		"range": {"Range", "bytes=-4"}, "beyond": {"Range", "bytes=100-"},
		"condition": {"If-Match", "other"}, "unchanged": {"If-None-Match", "*"},
	} {
		var options getOptions
		options.Set(header[0], header[1])
		each("Core.GetObject StatObject", label, "plain", "small", options)
	}
	call("Core.GetObject part", "plain", "big", getOptions{PartNumber: 2})
	each("StatObject GetObject GetObjectTagging RemoveObject", "missing", "plain", "missing")
	replaced := destination{Bucket: "plain", Object: "new", ReplaceMetadata: true, UserMetadata: metadata, ReplaceTags: true, ContentType: "a/b"}
	call("CopyObject replace", replaced, from("small"))
	call("CopyObject condition", to("never"), source{Bucket: "plain", Object: "small", MatchETag: "other"})
	call("Core.CopyObject", "plain", "small", "plain", "core-copy")
	call("ComposeObject", to("joined"), source{Bucket: "plain", Object: "big", MatchRange: true, Start: 1, End: partSize}, from("small"))
	call("PutObjectTagging", "plain", "stream", tagSet)
	each("GetObjectTagging RemoveObjectTagging GetObjectACL", "", "plain", "stream")
	call("RemoveObjects", "plain", channel(minio.ObjectInfo{Key: "copy-empty"}, minio.ObjectInfo{Key: "missing"}))
	call("RemoveObjectsWithIter", "plain", slices.Values([]minio.ObjectInfo{{Key: "core"}}))
	kinds := map[string]encrypt.ServerSide{"sse-s3": encrypt.NewSSE(), "sse-kms": must(encrypt.NewSSEKMS("test-key", metadata))}
	if endpoint.Scheme == "https" {
		kinds["sse-c"] = must(encrypt.NewSSEC(bytes.Repeat([]byte("k"), 32)))
	}
	for key, kind := range kinds {
		put(key, "plain", key, big, putOptions{ServerSideEncryption: kind})
		each("GetObject StatObject", key, "plain", key, getOptions{ServerSideEncryption: kind})
		call("CopyObject "+key, destination{Bucket: "plain", Object: key + "-copy", Encryption: kind}, from("small"))
		call("ComposeObject "+key, destination{Bucket: "plain", Object: key + "-joined", Encryption: kind}, from("big"), from("small"))
	}
}

func uploads() {
	id := call("Core.NewMultipartUpload", "plain", "parts")
	first := call("Core.CopyObjectPart", "plain", "big", "plain", "parts", id, 1, int64(0), int64(partSize)).(minio.CompletePart)
	second := call("Core.PutObjectPart", "plain", "parts", id, 2, bytes.NewReader(small), int64(len(small))).(minio.ObjectPart)
	call("Core.ListObjectParts", "plain", "parts", id)
	call("Core.ListObjectParts page", "plain", "parts", id, 0, 1)
	each("ListIncompleteUploads Core.ListMultipartUploads", "", "plain", "parts")
	call("Core.CompleteMultipartUpload wrong", "plain", "parts", id, []minio.CompletePart{{PartNumber: 1, ETag: "other"}})
	call("Core.CompleteMultipartUpload", "plain", "parts", id, []minio.CompletePart{first, {PartNumber: 2, ETag: second.ETag}})
	call("Core.AbortMultipartUpload", "plain", "aborted", call("Core.NewMultipartUpload aborted", "plain", "aborted"))
	each("Core.NewMultipartUpload RemoveIncompleteUpload ListIncompleteUploads", "removed", "plain", "removed")
}

func listings() {
	each("ListObjects ListObjectsIter ListUnsorted Core.ListObjects Core.ListObjectsV2", "", "seeded")
	for label, options := range map[string]listOptions{
		"metadata": {WithMetadata: true}, "v1": {UseV1: true}, "after": {Prefix: "dir/", StartAfter: "dir/a"},
		"null versions": {WithVersions: true, WithMetadata: true}, "restores": {WithRestoreStatus: true},
	} {
		options.Recursive, options.MaxKeys = true, 2
		call("ListObjects "+label, "seeded", options)
	}
}

func versions() {
	call("GetBucketVersioning none", "versions")
	put("null", "versions", "a", small, putOptions{})
	call("EnableVersioning", "versions")
	first, second := put("first", "versions", "a", small, putOptions{}), put("second", "versions", "a", big, putOptions{})
	call("RemoveObjectsWithResult", "versions", channel(minio.ObjectInfo{Key: "a"}))
	call("StatObject marker", "versions", "a")
	call("RemoveObjectsWithResult null", "versions", channel(minio.ObjectInfo{Key: "a", VersionID: "null"}))
	call("PutObjectTagging version", "versions", "a", tagSet, minio.PutObjectTaggingOptions{VersionID: first})
	each("StatObject GetObject", "version", "versions", "a", getOptions{VersionID: first})
	call("CopyObject version", destination{Bucket: "versions", Object: "b"}, source{Bucket: "versions", Object: "a", VersionID: first})
	call("RemoveObject version", "versions", "a", minio.RemoveObjectOptions{VersionID: second})
	each("StatObject GetObject", "removed", "versions", "a", getOptions{VersionID: second})
	call("ListObjects versions", "versions", listOptions{WithVersions: true, MaxKeys: 2})
	each("SuspendVersioning GetBucketVersioning", "", "versions")
	call("SetBucketVersioning", "versions", minio.BucketVersioningConfiguration{Status: "Enabled"})
	call("SetBucketVersioning exclusions", "scratch", minio.BucketVersioningConfiguration{Status: "Enabled", ExcludeFolders: true})
}

func locks() {
	version := put("unlocked", "locked", "a", small, putOptions{})
	each("GetObjectRetention GetObjectLegalHold", "none", "locked", "a")
	call("PutObjectRetention", "locked", "a", minio.PutObjectRetentionOptions{Mode: new(minio.Governance), RetainUntilDate: &future})
	call("PutObjectLegalHold", "locked", "a", minio.PutObjectLegalHoldOptions{Status: new(minio.LegalHoldDisabled)})
	each("GetObjectRetention GetObjectLegalHold", "", "locked", "a")
	call("RemoveObject protected", "locked", "a", minio.RemoveObjectOptions{VersionID: version})
	call("RemoveObjects protected", "locked", channel(minio.ObjectInfo{Key: "a", VersionID: version}))
	call("RemoveObject bypass", "locked", "a", minio.RemoveObjectOptions{VersionID: version, GovernanceBypass: true})
	options := putOptions{Mode: minio.Governance, RetainUntilDate: future, LegalHold: minio.LegalHoldEnabled}
	put("locked", "locked", "b", small, options)
	put("locked parts", "locked", "c", big, options)
	call("StatObject locked", "locked", "b")
	call("SetObjectLockConfig", "locked", new(minio.Governance), new(uint(2)), new(minio.Days))
	each("GetObjectLockConfig SetBucketObjectLockConfig GetBucketObjectLockConfig", "", "locked")
	call("GetObjectLockConfig none", "plain")
}

func settings() {
	const getters = "GetBucketTagging GetBucketPolicy GetBucketEncryption GetBucketLifecycle GetBucketNotification GetBucketReplication"
	each(getters, "seeded", "source")
	call("SetBucketTagging", "settings", tagSet)
	call("SetCannedBucketPolicy", "versions", policy.BucketPolicy(policy.BucketPolicyReadWrite))
	each("SetBucketPolicy Core.PutBucketPolicy", "", "settings", os.Getenv("POLICY"))
	call("SetBucketEncryption", "settings", sse.NewConfigurationSSES3())
	month := lifecycle.Expiration{Days: 30}
	call("SetBucketLifecycle", "settings", &lifecycle.Configuration{Rules: []lifecycle.Rule{
		{ID: "all", Status: "Enabled", Expiration: month},
		{ID: "tag", Status: "Enabled", Expiration: month, RuleFilter: lifecycle.Filter{Tag: lifecycle.Tag{Key: "empty"}}},
		{ID: "and", Status: "Disabled", Expiration: month, RuleFilter: lifecycle.Filter{And: lifecycle.And{Prefix: "a/", ObjectSizeLessThan: 9}}},
	}})
	queue, events := notification.NewConfig(must(notification.NewArnFromString(os.Getenv("QUEUE")))), notification.Configuration{}
	queue.ID = "one"
	queue.AddEvents(notification.ObjectCreatedAll)
	queue.AddFilterSuffix(".png")
	events.AddQueue(queue)
	call("SetBucketNotification", "settings", events)
	each(getters+" GetBucketLifecycleWithInfo GetBucketCors", "", "settings")
	put("expiring sse-s3", "settings", "sse-s3", small, putOptions{})
	call("SetBucketLifecycle compression", "scratch", &lifecycle.Configuration{Rules: []lifecycle.Rule{
		{ID: "all", Status: "Enabled", Expiration: month, Compression: &lifecycle.Compression{}},
	}})
	call("SetBucketCors", "scratch", cors.NewConfig([]cors.Rule{{AllowedMethod: []string{"GET"}, AllowedOrigin: []string{"*"}}}))
	var rules replication.Config
	rule := replication.Options{ID: "one", Prefix: "a/", Priority: "1", RuleStatus: "enable", DestBucket: os.Getenv("DESTINATION")}
	must(0, rules.AddRule(rule))
	call("SetBucketReplication", "source", rules)
	call("GetBucketReplication set", "source")
	each(`CheckBucketReplication GetBucketReplicationMetrics GetBucketReplicationMetricsV2 ResetBucketReplication
		ResetBucketReplicationOnTarget GetBucketReplicationResyncStatus CancelBucketReplicationResync`, "", "source")
	each("RemoveBucketTagging SetBucketPolicy RemoveBucketEncryption SetBucketLifecycle", "empty", "source")
	each("RemoveAllBucketNotification RemoveBucketReplication", "empty", "source")
	each(getters, "deleted", "source")
}

func links() {
	call("PresignedGetObject GET", "plain", "file ä+%", time.Hour, url.Values{"response-content-type": {"a/b"}})
	call("PresignedHeadObject HEAD", "plain", "small", time.Hour)
	call("PresignedPutObject PUT", "plain", "linked", time.Hour)
	call("Presign DELETE", "DELETE", "plain", "copy-small", time.Hour)
	call("PresignHeader PUT", "PUT", "plain", "typed", time.Hour, url.Values{}, http.Header{"Content-Type": {"text/csv"}})
	for label, limit := range map[string]int64{"fits": 100, "too large": 2} {
		form := minio.NewPostPolicy()
		must(0, errors.Join(
			form.SetBucket("plain"), form.SetKey("posted"), form.SetExpires(future), form.SetContentType("text/csv"),
			form.SetUserMetadata("a", "b"), form.SetContentLengthRange(1, limit), form.SetChecksum(minio.ChecksumCRC32C.ChecksumBytes(small)),
		))
		call("PresignedPostPolicy "+label+" POST", form)
	}
}

func extensions() {
	for label, bucket := range map[string]string{"tar": "batches", "compressed": "scratch"} {
		entry := minio.SnowballObject{Key: label + "/ä", Size: int64(len(small)), Content: bytes.NewReader(small)}
		call("PutObjectsSnowball "+label, bucket, minio.SnowballOptions{InMemory: true, Compress: label == "compressed"}, channel(entry))
	}
	call("PutObjectFanOut", "scratch", bytes.NewReader(small), minio.PutObjectFanOutRequest{Entries: []minio.PutObjectFanOutEntry{{Key: "b"}}})
	call("ListenBucketNotification", "events", "", "", []string{"s3:ObjectCreated:*"})
	call("ListenNotification", "", "", []string{"s3:ObjectCreated:*"})
	query := minio.SelectObjectOptions{Expression: "select * from S3Object", ExpressionType: minio.QueryExpressionTypeSQL}
	query.InputSerialization.CSV, query.OutputSerialization.CSV = &minio.CSVInputOptions{}, &minio.CSVOutputOptions{}
	call("SelectObjectContent", "plain", "small", query)
	call("RestoreObject", "plain", "small", "", minio.RestoreRequest{Days: new(1)})
	call("PromptObject", "scratch", "a", "What is it?")
	call("UpdateObjectEncryption", "scratch", "a", minio.UpdateObjectEncryptionOptions{KMSKeyArn: "test-key"})
	call("PutObjectAnnotation", "scratch", "a", "note", bytes.NewReader(small))
	call("ListObjectAnnotations", "scratch", "a")
	each("GetObjectAnnotation RemoveObjectAnnotation", "", "scratch", "a", "note")
	call("SetBucketQOS", "scratch", &minio.QOSConfig{})
	each("GetBucketQOS GetBucketQOSMetrics ListBucketInventoryConfigurations ListBucketInventoryConfigurationsIterator", "", "scratch")
	call("PutBucketInventoryConfiguration", "scratch", "one", "id: one")
	each("GenerateInventoryConfigYAML GetBucketInventoryConfiguration", "", "scratch", "one")
	each("GetBucketInventoryJobStatus DeleteBucketInventoryConfiguration", "", "scratch", "one")
	call("CreateSession", "scratch--use1-az4--x-s3", minio.SessionReadWrite)
	call("ListDirectoryBuckets")
	call("RemoveObject force", "scratch", "a", minio.RemoveObjectOptions{ForceDelete: true})
	call("MakeBucket force", "scratch", minio.MakeBucketOptions{ForceCreate: true})
	call("MakeBucket doomed", "doomed")
	put("doomed", "doomed", "a", small, putOptions{})
	call("RemoveBucketWithOptions force", "doomed", minio.RemoveBucketOptions{ForceDelete: true})
}

func checksums() {
	client = connect(true)
	for _, kind := range []minio.ChecksumType{minio.ChecksumNone, minio.ChecksumCRC32, minio.ChecksumSHA256, minio.ChecksumCRC64NVME} {
		for size, body := range map[string][]byte{"small": small, "big": big} {
			key := fmt.Sprintf("checksum%s-%s", kind, size)
			put(key, "plain", key, body, putOptions{Checksum: kind})
			each("StatObject GetObject", key, "plain", key, getOptions{Checksum: true})
			call("GetObjectAttributes "+key, "plain", key)
		}
	}
	put("appendable", "scratch", "c", small, putOptions{})
	call("AppendObject", "scratch", "c", bytes.NewReader(small), int64(len(small)))
}
