// Package lakeaws has what lakes need of AWS besides S3: temporary credentials for engines, and signed requests to a catalog.
// It takes the node's own credentials from where the AWS tools take them.
package lakeaws

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
	cloudaws "gocloud.dev/aws"

	"github.com/tidemark-io/tidemark/internal/base/secrets"
)

const (
	// lifetime is the longest that STS grants to a caller that has itself assumed a role.
	lifetime = time.Hour
	// reuseFor is how long the same credentials are handed out, which leaves a query three quarters of their lifetime.
	reuseFor    = lifetime / 4
	callTimeout = 10 * time.Second
)

// ErrRefused matches an answer of STS that a retry would get again, such as AccessDenied.
var ErrRefused = errors.New("STS refused")

// Credentials are temporary. They are secret.
type Credentials struct {
	AccessKeyID     string
	SecretAccessKey string
	SessionToken    string
	Region          string
	Expires         time.Time
}

// Vendor gets credentials by assuming a role under a session policy. It is safe for concurrent use.
type Vendor struct {
	client *sts.Client
	role   arn.ARN
	// usesKMS is set unless the store is another provider's, which may refuse a policy with actions of KMS.
	usesKMS bool

	mu     sync.Mutex
	issued map[grant]issue
}

type grant struct{ root, principal string }

type issue struct {
	credentials Credentials
	at          time.Time
}

// CheckRole returns an error unless role is an ARN, and the store is on S3.
func CheckRole(storeURL, role string) error {
	if !strings.HasPrefix(storeURL, "s3://") {
		return errors.New("credentials can be vended only for an s3:// store")
	}
	if _, err := arn.Parse(role); err != nil {
		return errors.New("expected the ARN of a role, such as arn:aws:iam::123456789012:role/lake-reader")
	}
	return nil
}

// NewVendor returns a vendor that calls STS with the identity that the store's URL names. A store that is not AWS is asked at
// its endpoint, unless AWS_ENDPOINT_URL_STS says otherwise. It makes no call yet.
func NewVendor(ctx context.Context, storeURL, role string) (*Vendor, error) {
	if err := CheckRole(storeURL, role); err != nil {
		return nil, err
	}
	store, err := url.Parse(storeURL)
	if err != nil {
		return nil, errors.New("malformed URL of the object store") // the error would repeat the URL, which may hold secrets
	}
	identity := url.Values{}
	for _, name := range []string{"region", "profile", "role", "role_session_name", "role_external_id", "role_duration", "web_identity_token_file"} {
		if store.Query().Has(name) {
			identity.Set(name, store.Query().Get(name))
		}
	}
	config, err := cloudaws.V2ConfigFromURLParams(ctx, identity)
	if err != nil {
		return nil, secrets.Remove(err)
	}
	config.Region = cmp.Or(config.Region, "us-east-1")
	endpoint := store.Query().Get("endpoint")
	onAWS := endpoint == "" || isAWSEndpoint(endpoint)
	if !onAWS {
		config.BaseEndpoint = &endpoint
	}
	asksForKMS := strings.HasPrefix(strings.ToLower(store.Query().Get("ssetype")), "aws:kms") || store.Query().Get("kmskeyid") != ""
	v := &Vendor{client: sts.NewFromConfig(config), usesKMS: onAWS || asksForKMS, issued: map[grant]issue{}}
	v.role, err = arn.Parse(role)
	return v, err
}

// awsDomains has the domains of AWS's partitions.
var awsDomains = []string{
	".amazonaws.com", ".api.aws", ".amazonaws.com.cn", ".amazonaws.eu", ".c2s.ic.gov", ".sc2s.sgov.gov", ".cloud.adc-e.uk", ".csp.hci.ic.gov",
}

// isAWSEndpoint reports whether a URL is one of Amazon S3, such as a PrivateLink or FIPS endpoint. STS does not answer there.
func isAWSEndpoint(endpoint string) bool {
	u, err := url.Parse(endpoint)
	if err != nil {
		return false
	}
	host := strings.ToLower(u.Hostname())
	isS3 := slices.ContainsFunc(strings.Split(host, "."), func(label string) bool { return label == "s3" || strings.HasPrefix(label, "s3-") })
	// Another provider's store may run on AWS, under the name of a load balancer or an instance.
	isHosted := strings.Contains(host, ".elb.") || strings.Contains(host, ".compute")
	return isS3 && !isHosted && slices.ContainsFunc(awsDomains, func(domain string) bool { return strings.HasSuffix(host, domain) })
}

// ReadOnly returns credentials for the objects below root, which is s3://BUCKET/PATH without a final slash. The principal
// names the session in the store's audit log.
func (v *Vendor) ReadOnly(ctx context.Context, root, principal string) (Credentials, error) {
	key := grant{root: root, principal: principal}
	v.mu.Lock()
	last, found := v.issued[key]
	v.mu.Unlock()
	if found && last.isFresh() {
		return last.credentials, nil
	}
	credentials, err := v.assumeRole(ctx, key)
	if err != nil {
		return Credentials{}, secrets.Remove(err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.issued, func(_ grant, i issue) bool { return !i.isFresh() })
	v.issued[key] = issue{credentials: credentials, at: time.Now()}
	return credentials, nil
}

// isFresh also holds a store to a shorter lifetime than was asked for.
func (i issue) isFresh() bool {
	return time.Since(i.at) < min(reuseFor, i.credentials.Expires.Sub(i.at)/4)
}

var notInSessionNames = regexp.MustCompile(`[^\w+=,.@-]`)

func (v *Vendor) assumeRole(ctx context.Context, g grant) (Credentials, error) {
	policy, err := v.sessionPolicy(g.root)
	if err != nil {
		return Credentials{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answer, err := v.client.AssumeRole(ctx, &sts.AssumeRoleInput{
		RoleArn:         new(v.role.String()),
		RoleSessionName: new(fmt.Sprintf("tidemark-%.55s", notInSessionNames.ReplaceAllString(g.principal, "-"))),
		Policy:          &policy,
		DurationSeconds: new(int32(lifetime.Seconds())),
	})
	if isRefusal(err) {
		return Credentials{}, fmt.Errorf("%w to let the server assume the role %s; check the server's keys and the role's trust policy: %w", ErrRefused, v.role, err)
	}
	if err != nil {
		return Credentials{}, err
	}
	if answer.Credentials == nil {
		return Credentials{}, errors.New("STS answered without credentials")
	}
	return Credentials{
		AccessKeyID:     aws.ToString(answer.Credentials.AccessKeyId),
		SecretAccessKey: aws.ToString(answer.Credentials.SecretAccessKey),
		SessionToken:    aws.ToString(answer.Credentials.SessionToken),
		Region:          v.client.Options().Region,
		Expires:         aws.ToTime(answer.Credentials.Expiration),
	}, nil
}

// isRefusal tells a refusal from an outage. STS answers throttling and expired tokens with 400 or 403 too.
func isRefusal(err error) bool {
	response, answered := errors.AsType[*awshttp.ResponseError](err)
	if !answered || response.HTTPStatusCode() < http.StatusBadRequest || response.HTTPStatusCode() > http.StatusNotFound {
		return false
	}
	if api, hasCode := errors.AsType[smithy.APIError](err); hasCode && strings.HasPrefix(api.ErrorCode(), "ExpiredToken") {
		return false
	}
	return retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err) != aws.TrueTernary
}

type statement struct {
	Effect    string
	Action    []string
	Resource  []string
	Condition map[string]map[string]string `json:",omitempty"`
}

// literal keeps a policy from taking characters of a path for wildcards or variables.
var literal = strings.NewReplacer("*", "${*}", "?", "${?}", "$", "${$}")

// sessionPolicy narrows the role's rights to reading one table.
func (v *Vendor) sessionPolicy(root string) (string, error) {
	location, isS3 := strings.CutPrefix(root, "s3://")
	bucket, path, _ := strings.Cut(location, "/")
	if !isS3 || path == "" {
		return "", fmt.Errorf("the table's files are at %s, which is no folder of an S3 bucket", root)
	}
	bucketARN := "arn:" + v.partition() + ":s3:::" + bucket
	keys := literal.Replace(path) + "/*"
	statements := []statement{
		{Effect: "Allow", Action: []string{"s3:GetObject"}, Resource: []string{bucketARN + "/" + keys}},
		{
			Effect: "Allow", Action: []string{"s3:ListBucket"}, Resource: []string{bucketARN},
			Condition: map[string]map[string]string{"StringLike": {"s3:prefix": keys}},
		},
	}
	if v.usesKMS { // for a bucket that is encrypted with a KMS key
		statements = append(statements, statement{
			Effect: "Allow", Action: []string{"kms:Decrypt"}, Resource: []string{"*"},
			Condition: map[string]map[string]string{"StringLike": {"kms:ViaService": "s3.*"}},
		})
	}
	text, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": statements})
	return string(text), err
}

// partition returns that of a role on AWS, such as aws-us-gov. MinIO names buckets in aws, though its roles are in minio.
func (v *Vendor) partition() string {
	if strings.HasPrefix(v.role.Partition, "aws") {
		return v.role.Partition
	}
	return "aws"
}
