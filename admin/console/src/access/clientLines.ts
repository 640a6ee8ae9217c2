import { shell } from "../lib/shell";

export interface Connection {
  endpoint: string;
  region: string;
  id: string;
  secret: string;
  /** A bucket or folder, such as `photos/2024/`, for a key that may be unable to list all buckets. */
  place?: string;
}

const python = JSON.stringify;

export function clientLines({ endpoint, region, id, secret, place }: Connection) {
  const [bucket, ...folder] = place?.split("/") ?? [];
  const listing = `list_objects_v2(Bucket=${python(bucket)}, Prefix=${python(folder.join("/"))}, Delimiter="/")`;
  return {
    "aws CLI": `export AWS_ENDPOINT_URL=${shell(endpoint)}
export AWS_DEFAULT_REGION=${shell(region)}
export AWS_ACCESS_KEY_ID=${shell(id)}
export AWS_SECRET_ACCESS_KEY=${shell(secret)}
aws s3 ls${place ? ` ${shell(`s3://${place}`)}` : ""}`,
    boto3: `import boto3

s3 = boto3.client(
    "s3",
    endpoint_url=${python(endpoint)},
    region_name=${python(region)},
    aws_access_key_id=${python(id)},
    aws_secret_access_key=${python(secret)},
)
print(s3.${place ? listing : 'list_buckets()["Buckets"]'})`,
    rclone: `rclone config create ringfort s3 provider=Other \\
  endpoint=${shell(endpoint)} region=${shell(region)} \\
  access_key_id=${shell(id)} \\
  secret_access_key=${shell(secret)}
rclone lsd ${shell(`ringfort:${place ?? ""}`)}`,
  };
}
