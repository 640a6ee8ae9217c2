// Signs in with minio-go's LDAP credentials, and prints for each step whether it worked. faults/test_minio_ldap.py runs it.
//
// Its arguments are the store's address, a login and a password.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const onlyReading = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::*"]}]}`

func main() {
	address, login, password := os.Args[1], os.Args[2], os.Args[3]
	use("plain", address, login, password)
	use("long", address, login, password, credentials.LDAPIdentityExpiryOpt(30*24*time.Hour))
	use("narrowed", address, login, password, credentials.LDAPIdentityPolicyOpt(onlyReading))
	use("wrong", address, login, "not "+password)
}

func use(name, address, login, password string, options ...credentials.LDAPIdentityOpt) {
	identity, err := credentials.NewLDAPIdentity("http://"+address, login, password, options...)
	if err != nil {
		panic(err)
	}
	client, err := minio.New(address, &minio.Options{Creds: identity, Region: "us-east-1"})
	if err != nil {
		panic(err)
	}
	_, reading := client.StatObject(context.Background(), "docs", "file", minio.StatObjectOptions{})
	_, writing := client.PutObject(context.Background(), "docs", name, strings.NewReader("x"), 1, minio.PutObjectOptions{})
	fmt.Println(name, reading == nil, writing == nil)
}
