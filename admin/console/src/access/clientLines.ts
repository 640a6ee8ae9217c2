import { shell } from "../lib/shell";

export interface Connection {
  endpoint: string;
  region: string;
  id: string;
  secret: string;
}

const python = JSON.stringify;

export function clientLines({ endpoint, region, id, secret }: Connection) {
  return {
    "aws CLI": `export AWS_ENDPOINT_URL=${shell(endpoint)}
export AWS_DEFAULT_REGION=${shell(region)}
export AWS_ACCESS_KEY_ID=${shell(id)}
export AWS_SECRET_ACCESS_KEY=${shell(secret)}
aws s3 ls`,
    boto3: `import boto3

s3 = boto3.client(
    "s3",
    endpoint_url=${python(endpoint)},
    region_name=${python(region)},
    aws_access_key_id=${python(id)},
    aws_secret_access_key=${python(secret)},
)
print(s3.list_buckets()["Buckets"])`,
    rclone: `rclone config create ringfort s3 provider=Other \\
  endpoint=${shell(endpoint)} region=${shell(region)} \\
  access_key_id=${shell(id)} \\
  secret_access_key=${shell(secret)}
rclone lsd ringfort:`,
  };
}
