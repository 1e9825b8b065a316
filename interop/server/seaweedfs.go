package server

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// SeaweedUser is a user of the SeaweedFS servers started here.
type SeaweedUser struct {
	AccessKey, SecretKey string
}

// SeaweedAdmin may create buckets, explicitly or by writing to them.
func SeaweedAdmin() SeaweedUser {
	if UsesMinIO() { // whose only user has all rights
		return SeaweedClient()
	}
	return SeaweedUser{"tidemark-admin", "tidemark-admin-secret"}
}

// SeaweedClient may use existing buckets, as a server should be allowed to.
func SeaweedClient() SeaweedUser { return SeaweedUser{"tidemark", "tidemark-secret"} }

// SeaweedReader may only list and get objects.
func SeaweedReader() SeaweedUser { return SeaweedUser{"tidemark-reader", "tidemark-reader-secret"} }

// NewSeaweed prepares SeaweedFS, an object store that speaks S3, as one process with all its data under dir, which must
// exist. It does not start it. Its Addr is the S3 port, over plain HTTP.
func NewSeaweed(in Install, dir string) (*Server, error) {
	return newSeaweed(in, dir, "0") // the catalog's fixed default port would keep a second server from starting
}

// NewSeaweedWithCatalog is [NewSeaweed] with an Iceberg REST catalog, whose HOST:PORT it returns. It needs no login:
// older versions of the catalog take only signed requests.
func NewSeaweedWithCatalog(in Install, dir string) (s *Server, catalog string, err error) {
	catalog, err = FreeAddr()
	if err != nil {
		return nil, "", fmt.Errorf("seaweedfs: %w", err)
	}
	s, err = newSeaweed(in, dir, (&url.URL{Host: catalog}).Port())
	return s, catalog, err
}

// SeaweedRole may do anything with any bucket.
const SeaweedRole = "arn:aws:iam::111122223333:role/everything"

const seaweedRoles = `{
	"sts": {"tokenDuration": "1h", "maxSessionLength": "12h", "issuer": "interop", "signingKey": "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE="},
	"policy": {"defaultEffect": "Deny"},
	"policies": [{"name": "everything", "document": {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"]}]}}],
	"roles": [{
		"roleName": "everything", "roleArn": "` + SeaweedRole + `", "attachedPolicies": ["everything"],
		"trustPolicy": {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", "Action": ["sts:AssumeRole"]}]}
	}]
}`

// NewSeaweedWithRole is [NewSeaweed] with STS on the S3 port, where a [SeaweedAdmin] can assume [SeaweedRole].
func NewSeaweedWithRole(in Install, dir string) (*Server, error) {
	path := filepath.Join(dir, "iam.json")
	if err := os.WriteFile(path, []byte(seaweedRoles), 0o600); err != nil {
		return nil, fmt.Errorf("seaweedfs: %w", err)
	}
	return newSeaweed(in, dir, "0", "-s3.iam.config="+path)
}

func newSeaweed(in Install, dir, catalogPort string, moreArgs ...string) (*Server, error) {
	ports := map[string]string{}
	addrs := map[string]string{}
	for _, flag := range []string{
		"s3.port", "s3.port.grpc", "filer.port", "filer.port.grpc", "volume.port", "volume.port.grpc", "master.port",
		"master.port.grpc",
	} {
		addr, err := FreeAddr()
		if err != nil {
			return nil, fmt.Errorf("seaweedfs: %w", err)
		}
		u := url.URL{Host: addr}
		ports[flag], addrs[flag] = u.Port(), addr
	}
	users, err := writeSeaweedUsers(dir, catalogPort != "0")
	if err != nil {
		return nil, fmt.Errorf("seaweedfs: %w", err)
	}
	data := filepath.Join(dir, "data")
	if err := os.MkdirAll(data, 0o700); err != nil {
		return nil, fmt.Errorf("seaweedfs: %w", err)
	}
	args := []string{
		"-logtostderr", "server", "-s3", "-dir=" + data, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.config=" + users,
		"-master.volumeSizeLimitMB=64", "-volume.max=" + strconv.Itoa(seaweedVolumes), "-master.telemetry=false",
		"-s3.port.iceberg=" + catalogPort,
	}
	args = append(args, moreArgs...)
	for flag, port := range ports {
		args = append(args, "-"+flag+"="+port)
	}
	return &Server{
		name: "seaweedfs", addr: addrs["s3.port"], dataDir: data, ask: answersHTTP("http://" + addrs["s3.port"] + "/status"),
		command: func() *exec.Cmd {
			command := exec.Command(in.seaweed(), args...)
			command.Dir = dir
			return command
		},
	}, nil
}

// MakeSeaweedBucket creates an empty bucket in the SeaweedFS whose S3 port is addr, and returns the URL with which a
// [SeaweedClient] may open it.
func MakeSeaweedBucket(ctx context.Context, addr, name string) (bucket string, err error) {
	endpoint, admin := "http://"+addr, SeaweedAdmin()
	client := s3.New(s3.Options{
		BaseEndpoint: &endpoint, UsePathStyle: true, Region: "us-east-1",
		Credentials: credentials.NewStaticCredentialsProvider(admin.AccessKey, admin.SecretKey, ""),
	})
	if _, err := client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &name}); err != nil {
		return "", fmt.Errorf("seaweedfs: bucket %s: %w", name, err)
	}
	return SeaweedBucket(addr, name), nil
}

// MakeSeaweedWarehouse creates a table bucket, which is a warehouse of the Iceberg catalog, by the S3 Tables API at addr.
func MakeSeaweedWarehouse(ctx context.Context, addr, name string) error {
	body := fmt.Appendf(nil, `{"name":%q}`, name)
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+addr+"/buckets", bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	keys := aws.Credentials{AccessKeyID: SeaweedAdmin().AccessKey, SecretAccessKey: SeaweedAdmin().SecretKey}
	err = v4.NewSigner().SignHTTP(ctx, keys, request, fmt.Sprintf("%x", sha256.Sum256(body)), "s3tables", "us-east-1", time.Now())
	if err != nil {
		return err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(answer.Body) // the status says enough
		return fmt.Errorf("seaweedfs: table bucket %s: %s: %s", name, answer.Status, text)
	}
	return nil
}

// SeaweedBucket returns the URL of a bucket, whether it exists or not.
func SeaweedBucket(addr, name string) string {
	return "s3://" + name + "?endpoint=" + url.QueryEscape("http://"+addr)
}

// seaweedVolumes is how many files of 64 MB it may keep objects in; a bucket takes several.
const seaweedVolumes = 600

// PinnedSeaweed reports whether INTEROP_SEAWEEDFS asks for the version that `setup.sh peers` builds from source.
func PinnedSeaweed() bool { return os.Getenv("INTEROP_SEAWEEDFS") == "pinned" }

// seaweed is where setup.sh put the program.
func (in Install) seaweed() string {
	if PinnedSeaweed() {
		return filepath.Join(in.cache, "seaweedfs-pinned", "weed")
	}
	return filepath.Join(in.cache, "seaweedfs", "weed")
}

func writeSeaweedUsers(dir string, anonymous bool) (path string, err error) {
	type credential struct {
		AccessKey string `json:"accessKey"`
		SecretKey string `json:"secretKey"`
	}
	type identity struct {
		Name        string       `json:"name"`
		Credentials []credential `json:"credentials"`
		Actions     []string     `json:"actions"`
	}
	use := []string{"Read", "Write", "List", "Tagging"}
	of := func(u SeaweedUser, actions ...string) identity {
		return identity{u.AccessKey, []credential{{u.AccessKey, u.SecretKey}}, actions}
	}
	identities := []identity{of(SeaweedAdmin(), append(use, "Admin")...), of(SeaweedClient(), use...), of(SeaweedReader(), "Read", "List")}
	if anonymous {
		identities = append(identities, identity{Name: "anonymous", Actions: []string{"Admin"}})
	}
	users, err := json.Marshal(map[string][]identity{"identities": identities})
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, "s3.json")
	return path, os.WriteFile(path, users, 0o600)
}

// answersHTTP returns a request to a web server, which succeeds when a GET is answered with 200.
func answersHTTP(address string) func(context.Context) error {
	return func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return err
		}
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return fmt.Errorf("it answers %s", answer.Status)
		}
		return nil
	}
}
