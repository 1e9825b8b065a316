package lakeaws

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/stretchr/testify/require"
)

const role = "arn:aws-cn:iam::123456789012:role/reader"

// startSTS returns the URL of a mock and the requests that it has had. With static keys the library looks for no others.
func startSTS(t *testing.T) (string, *[]url.Values) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "node", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "",
	} {
		t.Setenv(name, value)
	}
	var requests []url.Values
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = r.ParseForm()
		requests = append(requests, r.PostForm)
		_, _ = fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>key%d</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>t</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`,
			len(requests), time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	}))
	t.Cleanup(server.Close)
	return server.URL, &requests
}

func TestTheSessionPolicyAllowsReadingOneFolder(t *testing.T) {
	address, requests := startSTS(t)
	t.Setenv("AWS_ENDPOINT_URL_STS", address)
	v, err := NewVendor(t.Context(), "s3://bucket/a*?region=cn-north-1", role)
	require.NoError(t, err)
	credentials, err := v.ReadOnly(t.Context(), "s3://bucket/a*/lake/db/t-1", "User:CN=ann smith")
	require.NoError(t, err)
	require.Equal(t, "cn-north-1", credentials.Region)
	request := (*requests)[0]
	require.Equal(t, role, request.Get("RoleArn"))
	require.Equal(t, "tidemark-User-CN=ann-smith", request.Get("RoleSessionName"))
	require.JSONEq(t, `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws-cn:s3:::bucket/a${*}/lake/db/t-1/*"]},
		{"Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": ["arn:aws-cn:s3:::bucket"], "Condition": {"StringLike": {"s3:prefix": "a${*}/lake/db/t-1/*"}}},
		{"Effect": "Allow", "Action": ["kms:Decrypt"], "Resource": ["*"], "Condition": {"StringLike": {"kms:ViaService": "s3.*"}}}
	]}`, request.Get("Policy"))

	for _, root := range []string{"s3://bucket", "s3://bucket/", "file:///lake/t"} {
		_, err = v.ReadOnly(t.Context(), root, "")
		require.ErrorContains(t, err, "no folder")
	}
}

func TestCredentialsAreReusedOnlyForTheSameGrantAndWhileTheyAreFresh(t *testing.T) {
	address, _ := startSTS(t)
	v, err := NewVendor(t.Context(), "s3://bucket?endpoint="+address, role)
	require.NoError(t, err)
	key := func(root, principal string) string {
		credentials, err := v.ReadOnly(t.Context(), root, principal)
		require.NoError(t, err)
		return credentials.AccessKeyID
	}
	require.Equal(t, []string{"key1", "key2", "key3", "key1"},
		[]string{key("s3://bucket/t", "ann"), key("s3://bucket/u", "ann"), key("s3://bucket/t", "bob"), key("s3://bucket/t", "ann")})
	for g, i := range v.issued {
		i.at = i.at.Add(-reuseFor)
		v.issued[g] = i
	}
	require.Equal(t, "key4", key("s3://bucket/t", "ann"))
	require.Len(t, v.issued, 1)
}

func TestARoleNeedsAnS3StoreAndAnARN(t *testing.T) {
	require.ErrorContains(t, CheckRole("gs://bucket", role), "s3://")
	require.ErrorContains(t, CheckRole("s3://bucket", "reader"), "ARN")
}

func TestThePolicyAndTheAddressOfSTSFollowTheStore(t *testing.T) {
	startSTS(t) // for its keys; no call is made
	const (
		inGovCloud  = "arn:aws-us-gov:iam::123456789012:role/reader"
		privateLink = "https://bucket.vpce-1a2b3c4d-5e6f.s3.us-gov-west-1.vpce.amazonaws.com"
	)
	for _, c := range []struct {
		options, role, partition string
		decrypts, asksTheStore   bool
	}{
		{"region=us-gov-west-1", inGovCloud, "aws-us-gov", true, false},
		{"region=us-gov-west-1&endpoint=" + privateLink, inGovCloud, "aws-us-gov", true, false},
		{"endpoint=https://s3-fips.us-gov-west-1.amazonaws.com", inGovCloud, "aws-us-gov", true, false},
		{"endpoint=https://s3.internal.example&ssetype=aws:kms", inGovCloud, "aws-us-gov", true, true},
		{"endpoint=http://minio.example:9000", "arn:minio:iam:::role/reader", "aws", false, true},
		{"endpoint=http://s3-1.eu-west-1.elb.amazonaws.com", "arn:aws:iam::role/reader:x", "aws", false, true},
	} {
		v, err := NewVendor(t.Context(), "s3://bucket?"+c.options, c.role)
		require.NoError(t, err)
		policy, err := v.sessionPolicy("s3://bucket/t")
		require.NoError(t, err)
		require.Contains(t, policy, `"arn:`+c.partition+`:s3:::bucket/t/*"`, c.options)
		require.Equal(t, c.decrypts, strings.Contains(policy, "kms:Decrypt"), c.options)
		require.Equal(t, c.asksTheStore, v.client.Options().BaseEndpoint != nil, c.options)
	}
}

func TestARefusalOfSTSIsToldFromAnOutage(t *testing.T) {
	startSTS(t) // for its keys
	for _, c := range []struct {
		status  int
		code    string
		refused bool
	}{
		{403, "AccessDenied", true}, {400, "MalformedPolicyDocument", true},
		{400, "Throttling", false}, {403, "ExpiredToken", false}, {503, "ServiceUnavailable", false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			_, _ = fmt.Fprintf(w, "<ErrorResponse><Error><Code>%s</Code></Error></ErrorResponse>", c.code)
		}))
		v, err := NewVendor(t.Context(), "s3://bucket?endpoint="+server.URL, role)
		require.NoError(t, err)
		v.client = sts.New(v.client.Options(), func(o *sts.Options) { o.Retryer = aws.NopRetryer{} })
		_, err = v.ReadOnly(t.Context(), "s3://bucket/t", "ann")
		server.Close()
		require.ErrorContains(t, err, c.code)
		require.Equal(t, c.refused, errors.Is(err, ErrRefused), c.code)
	}
}

func TestNoErrorRepeatsWhatACredentialProcessPrints(t *testing.T) {
	address, _ := startSTS(t)
	config := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(config, []byte("[default]\ncredential_process = echo planted-marker\n"), 0o600))
	t.Setenv("AWS_CONFIG_FILE", config)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")

	v, err := NewVendor(t.Context(), "s3://bucket?endpoint="+address, role)
	require.NoError(t, err)
	_, vending := v.ReadOnly(t.Context(), "s3://bucket/t", "")
	signer := Signer{Service: "glue", Region: "us-east-1"}
	signing := signer.Sign(t.Context(), httptest.NewRequest(http.MethodGet, address, nil), nil)
	for _, err := range []error{vending, signing} {
		require.ErrorContains(t, err, "process")
		require.NotContains(t, err.Error(), "planted-marker")
	}
}
