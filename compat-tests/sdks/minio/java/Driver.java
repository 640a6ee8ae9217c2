import com.fasterxml.jackson.databind.ObjectMapper;
import io.minio.*;
import io.minio.errors.ErrorResponseException;
import io.minio.messages.*;
import java.io.ByteArrayInputStream;
import java.lang.reflect.Method;
import java.nio.file.*;
import java.time.ZonedDateTime;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import javax.crypto.spec.SecretKeySpec;

/** Calls each method of minio-java 8 or 9. ../test_minio_sdks.py describes the input and the output. */
public class Driver extends Reflection {
  static final String ENDPOINT = System.getenv("ENDPOINT"), KEY = System.getenv("ACCESS_KEY"), SECRET = System.getenv("SECRET_KEY");
  static final MinioClient CLIENT = MinioClient.builder().endpoint(ENDPOINT).credentials(KEY, SECRET).build();
  static final MinioAsyncClient ASYNC = MinioAsyncClient.builder().endpoint(ENDPOINT).credentials(KEY, SECRET).build();
  static final boolean IS_9 = methods().anyMatch(it -> it.getName().equals("headObject"));
  static final long PART = 5 << 20;
  static final ZonedDateTime FUTURE = ZonedDateTime.parse("2099-01-01T00:00:00Z");
  static final Map<String, String> METADATA = Map.of("Colour", "deep blue"), TAGS = Map.of("a b", "c+d/e");
  static final String ON = "<Status>Enabled</Status>", OFF = "<Status>Disabled</Status>";
  static final ObjectMapper JSON = new ObjectMapper();
  static byte[] small, big;

  public static void main(String[] arguments) throws Exception {
    small = Files.readAllBytes(Path.of("small"));
    big = Files.readAllBytes(Path.of("big"));
    print(methods().map(Method::getName).toList());
    int status = 1;
    try {
      buckets();
      objects();
      if (IS_9) additionsOf9();
      else uploadsOf8();
      listings();
      versions();
      locks();
      settings();
      links();
      extensions();
      status = 0;
    } catch (Exception failure) {
      failure.printStackTrace();
    }
    System.exit(status); // The HTTP client's threads would stay for a minute.
  }

  /** Each method of the blocking client wraps its namesake in the other one. */
  static Stream<Method> methods() {
    var all = Stream.of(MinioClient.class, MinioAsyncClient.class).flatMap(it -> Stream.of(it.getMethods()));
    return all.filter(it -> it.getDeclaringClass() != Object.class);
  }

  static void print(Object value) throws Exception {
    System.out.println(JSON.writeValueAsString(value));
  }

  static Object run(String step, Callable<Object> action) throws Exception {
    try {
      Object result = await(action.call());
      print(Map.of("step", step, "result", Objects.requireNonNullElse(plain(result), "")));
      return result;
    } catch (Exception failure) {
      Throwable cause = failure;
      while (cause.getCause() != null) cause = cause.getCause();
      String code = cause instanceof ErrorResponseException refusal ? refusal.errorResponse().code() : cause.toString();
      print(Map.of("step", step, "error", code, "message", String.valueOf(cause.getMessage())));
      return null;
    }
  }

  /** Runs a step on BUCKET or BUCKET/KEY, with the names and values of further options. */
  static Object call(String step, String path, Object... options) throws Exception {
    String name = step.split(" ")[0];
    Method method = methods().filter(it -> it.getName().equals(name) && it.getParameterCount() == 1).findFirst().orElseThrow();
    Object args = build(method.getParameterTypes()[0], path, options);
    return run(step, () -> method.invoke(method.getDeclaringClass() == MinioClient.class ? CLIENT : ASYNC, args));
  }

  static void each(String methods, String label, String path, Object... options) throws Exception {
    for (String method : methods.split(" ")) call((method + " " + label).strip(), path, options);
  }

  static Object[] all(Object... values) {
    return values;
  }

  static String put(String label, String path, byte[] body, Object... options) throws Exception {
    var stream = Stream.of("stream", (Object) all(new ByteArrayInputStream(body), (long) body.length, PART));
    Object result = call("putObject " + label, path, Stream.concat(stream, Stream.of(options)).toArray());
    return result instanceof ObjectWriteResponse written ? written.versionId() : null;
  }

  static Object source(String kind, String path, Object... options) throws Exception {
    return build(type(IS_9 ? "SourceObject" : kind + "Source"), path, options);
  }

  static List<Object> doomed(String key, String version) throws Exception {
    return List.of(make(IS_9 ? "messages.DeleteRequest$Object" : "messages.DeleteObject", key, version));
  }

  static Part[] partsOf(Object listing) throws Exception {
    return ((List<?>) invoke(invoke(listing, "result"), IS_9 ? "parts" : "partList")).toArray(new Part[0]);
  }

  static void buckets() throws Exception {
    for (String name : List.of("plain", "versions", "settings", "gone")) call("makeBucket " + name, name);
    call("makeBucket again", "plain");
    call("makeBucket locked", "locked", "region", "us-east-1", "objectLock", true);
    each("bucketExists removeBucket", "empty", "gone");
    each("bucketExists removeBucket listObjects", "missing", "gone");
    call("removeBucket full", "seeded");
    call("listBuckets", "");
  }

  static void objects() throws Exception {
    for (var body : Map.of("empty", new byte[0], "small", small, "big", big).entrySet()) {
      String key = body.getKey(), path = "plain/" + key;
      put(key, path, body.getValue(), "contentType", "text/csv", "userMetadata", METADATA, "tags", TAGS);
      each("statObject getObject", key, path);
      call("copyObject " + key, "plain/copy-" + key, "source", source("Copy", path));
    }
    call("putObject stream", "plain/stream", "stream", all(new ByteArrayInputStream(big), IS_9 ? null : -1L, PART));
    put("no bucket", "gone/a", small);
    put("odd metadata", "plain/odd", small, "userMetadata", Map.of("file_name", "a  b", "empty", ""));
    call("statObject odd metadata", "plain/odd");
    call("uploadObject", "plain/file ä+%", "filename", "big");
    call("downloadObject", "plain/file ä+%", "filename", "download");
    call("getObject range", "plain/big", "offset", PART - 2, "length", 4L);
    call("getObject beyond", "plain/small", "offset", 100L);
    each("getObject statObject", "condition", "plain/small", "matchETag", "other");
    each("statObject getObject getObjectTags removeObject", "missing", "plain/missing");
    call("copyObject replace", "plain/new", "source", source("Copy", "plain/small"), "metadataDirective", "REPLACE",
        "taggingDirective", "REPLACE", "userMetadata", Map.of("a", "b"));
    call("copyObject condition", "plain/never", "source", source("Copy", "plain/small", "matchETag", "other"));
    var sources = List.of(source("Compose", "plain/big", "offset", 1L, "length", PART), source("Compose", "plain/small"));
    call("composeObject", "plain/joined", "sources", new ArrayList<>(sources), "tags", TAGS);
    call("setObjectTags", "plain/stream", "tags", Map.of("a", "b", "empty", ""));
    each("getObjectTags deleteObjectTags", "", "plain/stream");
    call("getObjectTags none", "plain/stream");
    call("removeObjects", "plain", "objects", doomed("copy-empty", null));
    String sse = IS_9 ? "ServerSideEncryption$" : "ServerSideEncryption";
    var kinds = new TreeMap<>(Map.of("sse-s3", make(sse + "S3")));
    if (ENDPOINT.startsWith("https")) {
      kinds.put("sse-kms", make(sse + (IS_9 ? "KMS" : "Kms"), "test-key", METADATA));
      kinds.put("sse-c", make(sse + "CustomerKey", new SecretKeySpec("k".repeat(32).getBytes(), "AES")));
    }
    for (String key : kinds.keySet()) {
      put(key, "plain/" + key, big, "sse", kinds.get(key));
      each("statObject getObject", key, "plain/" + key, "ssec", key.equals("sse-c") ? kinds.get(key) : null);
      call("copyObject " + key, "plain/" + key + "-copy", "source", source("Copy", "plain/small"), "sse", kinds.get(key));
      call("composeObject " + key, "plain/" + key + "-joined", "sources", new ArrayList<>(sources), "sse", kinds.get(key));
    }
  }

  /** These methods take a bucket, a region, their own arguments, and further query parameters. */
  static Object positional(String step, Object... own) throws Exception {
    Object[] args = Stream.of(all("plain", null), own, new Object[1]).flatMap(Stream::of).toArray();
    return run(step, () -> invoke(ASYNC, step.split(" ")[0], args));
  }

  static Object idOf(Object upload) {
    return ((CreateMultipartUploadResponse) upload).result().uploadId();
  }

  static void uploadsOf8() throws Exception {
    Object id = idOf(positional("createMultipartUploadAsync", "parts", null));
    positional("uploadPartCopyAsync", "parts", id, 1, com.google.common.collect.ImmutableMultimap.of("x-amz-copy-source", "/plain/big"));
    positional("uploadPartAsync", "parts", small, (long) small.length, id, 2, null);
    positional("listMultipartUploadsAsync", null, null, null, 10, "parts", null, null);
    positional("completeMultipartUploadAsync", "parts", id, partsOf(positional("listPartsAsync", "parts", 10, 0, id, null)), null);
    positional("abortMultipartUploadAsync", "aborted", idOf(positional("createMultipartUploadAsync aborted", "aborted", null)), null);
  }

  static void additionsOf9() throws Exception {
    Object id = idOf(call("createMultipartUpload", "plain/parts"));
    Object copied = type("Http$Headers").getConstructor(Map.class).newInstance(Map.of("x-amz-copy-source", "/plain/big"));
    // The builder of these arguments fails in 9.0.4.
    Object whole = build(ComposeObjectArgs.class, "plain/parts", "sources", List.of(source("Compose", "plain/big")));
    run("uploadPartCopy", () -> invoke(ASYNC, "uploadPartCopy", make("UploadPartCopyArgs", whole, id, 1, copied)));
    call("uploadPart", "plain/parts", "uploadId", id, "partNumber", 2, "data", all(small, small.length));
    call("listMultipartUploads", "plain", "prefix", "parts");
    call("completeMultipartUpload", "plain/parts", "uploadId", id, "parts", partsOf(call("listParts", "plain/parts", "uploadId", id)));
    call("abortMultipartUpload", "plain/aborted", "uploadId", idOf(call("createMultipartUpload aborted", "plain/aborted")));
    each("createBucket headBucket getBucketLocation getBucketCors", "", "created");
    call("makeBucket tags", "scratch-tagged", "tags", Tags.newBucketTags(TAGS));
    call("listBucketsAPI", "");
    each("listObjectsV1 listObjectsV2 listObjectVersions", "", "seeded");
    each("headObject getObjectAcl", "", "plain/small");
    call("deleteObjects", "plain", "objects", doomed("missing", null));
    for (String kind : List.of("CRC32-small", "CRC32-big", "SHA256-big", "CRC64NVME-small")) {
      String key = "checksum" + kind;
      put(key, "plain/" + key, kind.endsWith("big") ? big : small, "checksum", kind.split("-")[0]);
      call("statObject " + key, "plain/" + key, "fetchChecksum", true);
      call("getObjectAttributes " + key, "plain/" + key, "objectAttributes", List.of("ETag", "Checksum", "ObjectParts", "ObjectSize"));
    }
    call("setBucketCors", "scratch", "config", "<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule>");
    call("deleteBucketCors", "scratch");
    var entries = List.of(build(type("PutObjectFanOutEntry"), "", "key", "b"));
    call("putObjectFanOut", "scratch", "stream", all(new ByteArrayInputStream(small), (long) small.length), "entries", entries);
    call("appendObject", "scratch/a", "data", all(small, small.length));
    call("promptObject", "scratch/a", "prompt", "What is it?", "lambdaArn", "none", "promptArgs", new HashMap<>(), "headers", Map.of());
    call("setBucketVersioning exclusions", "scratch", "config", ON + "<ExcludeFolders>true</ExcludeFolders>");
  }

  static void listings() throws Exception {
    call("listObjects", "seeded");
    call("listObjects after", "seeded", "prefix", "dir/", "startAfter", "dir/a", "useUrlEncodingType", false);
    for (String option : List.of("includeUserMetadata", "includeVersions", "useApiVersion1", "fetchOwner")) {
      call("listObjects " + option, "seeded", "recursive", true, "maxKeys", 2, option, true);
    }
  }

  static void versions() throws Exception {
    call("getBucketVersioning none", "versions");
    put("null", "versions/a", small);
    call("setBucketVersioning", "versions", "config", ON);
    String first = put("first", "versions/a", small), second = put("second", "versions/a", big);
    each("removeObject statObject", "marker", "versions/a");
    call("setObjectTags version", "versions/a", "versionId", first, "tags", TAGS);
    each("statObject getObject getObjectTags", "version", "versions/a", "versionId", first);
    call("copyObject version", "versions/b", "source", source("Copy", "versions/a", "versionId", first));
    each("removeObject getObject", "removed", "versions/a", "versionId", second);
    call("listObjects versions", "versions", "includeVersions", true, "maxKeys", 2);
    call("setBucketVersioning suspend", "versions", "config", "<Status>Suspended</Status><ExcludeFolders>false</ExcludeFolders>");
    call("getBucketVersioning", "versions");
  }

  static void locks() throws Exception {
    var retention = new Retention(RetentionMode.GOVERNANCE, FUTURE);
    String version = put("unlocked", "locked/a", small);
    each("getObjectRetention isObjectLegalHoldEnabled", "none", "locked/a");
    call("setObjectRetention", "locked/a", "config", retention);
    each("getObjectRetention enableObjectLegalHold isObjectLegalHoldEnabled disableObjectLegalHold", "", "locked/a");
    call("removeObject protected", "locked/a", "versionId", version);
    call("removeObjects protected", "locked", "objects", doomed("a", version));
    call("setObjectRetention clear", "locked/a", "config", new Retention(), "bypassGovernanceMode", true);
    call("removeObject bypass", "locked/a", "versionId", version, "bypassGovernanceMode", true);
    put("locked", "locked/b", small, "retention", retention, "legalHold", true);
    put("locked parts", "locked/c", big, "retention", retention);
    call("statObject locked", "locked/b");
    Object days = make(IS_9 ? "messages.ObjectLockConfiguration$RetentionDurationDays" : "messages.RetentionDurationDays", 2);
    call("setObjectLockConfiguration", "locked", "config", make("messages.ObjectLockConfiguration", RetentionMode.GOVERNANCE, days));
    each("getObjectLockConfiguration deleteObjectLockConfiguration", "", "locked");
    call("getObjectLockConfiguration deleted", "locked");
    call("getObjectLockConfiguration none", "plain");
  }

  static void settings() throws Exception {
    var values = Map.of(
        "Tags", TAGS,
        "Policy", System.getenv("POLICY"),
        "Encryption", SseConfiguration.newConfigWithSseS3Rule(),
        "Lifecycle", """
            <Rule><ID>all</ID>%s<Filter><Prefix/></Filter><Expiration><Days>30</Days></Expiration></Rule>
            <Rule><ID>tag</ID>%s<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>
              <Expiration><Date>2099-01-01T00:00:00.000Z</Date></Expiration></Rule>""".formatted(ON, OFF),
        "Notification", """
            <QueueConfiguration><Id>one</Id><Queue>%s</Queue><Event>s3:ObjectCreated:*</Event>
              <Filter><S3Key><FilterRule><Name>suffix</Name><Value>.png</Value></FilterRule></S3Key></Filter>
            </QueueConfiguration>""".formatted(System.getenv("QUEUE")),
        "Replication", """
            <Rule><ID>one</ID>%s<Priority>1</Priority><Filter><Prefix>a/</Prefix></Filter>
              <DeleteMarkerReplication>%s</DeleteMarkerReplication><DeleteReplication>%2$s</DeleteReplication>
              <Destination><Bucket>%s</Bucket></Destination></Rule>""".formatted(ON, OFF, System.getenv("DESTINATION")));
    for (String name : values.keySet()) {
      String bucket = name.equals("Replication") ? "source" : "settings";
      call("getBucket" + name + " seeded", "source");
      call("setBucket" + name, bucket, name.equals("Tags") ? "tags" : "config", values.get(name));
      call("getBucket" + name, bucket);
      call("deleteBucket" + name, "source");
      call("getBucket" + name + " deleted", "source");
    }
  }

  static void links() throws Exception {
    call("getPresignedObjectUrl GET", "plain/file ä+%", "method", "GET", "extraQueryParams", Map.of("response-content-type", "a/b"));
    call("getPresignedObjectUrl PUT", "plain/linked", "method", "PUT");
    call("getPresignedObjectUrl DELETE", "plain/copy-small", "method", "DELETE");
    for (var limit : Map.of("fits", 100, "too large", 2).entrySet()) {
      var policy = new PostPolicy("plain", FUTURE);
      policy.addEqualsCondition("key", "posted");
      policy.addContentLengthRangeCondition(1, limit.getValue());
      run("getPresignedPostFormData " + limit.getKey() + " POST", () -> CLIENT.getPresignedPostFormData(policy));
    }
  }

  static void extensions() throws Exception {
    for (String label : List.of("tar", "compressed")) {
      var entries = List.of(new SnowballObject(label + "/ä", new ByteArrayInputStream(small), small.length, null));
      call("uploadSnowballObjects " + label, "batches", "objects", entries, "compression", label.equals("compressed"));
    }
    call("listenBucketNotification", "events", "prefix", "", "suffix", "", "events", new String[] {"s3:ObjectCreated:*"});
    Object[] in = all(null, false, null, null, null, null, null, null), out = new Object[5];
    call("selectObjectContent", "plain/small", "sqlExpression", "select * from S3Object", "requestProgress", false,
        "inputSerialization", IS_9 ? invoke(InputSerialization.class, "newCSV", in) : make("messages.InputSerialization", in),
        "outputSerialization", IS_9 ? invoke(OutputSerialization.class, "newCSV", out) : make("messages.OutputSerialization", out));
    call("restoreObject", "plain/small", "request", new RestoreRequest(1, null, null, null, null, null));
  }
}
