package lakepublish

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var authorization = regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=node/(\d+/eu-west-1/glue/aws4_request), SignedHeaders=(\S+), Signature=(\w+)$`)

// isSigned checks a request as AWS describes it for services other than S3, which encode the path twice.
func isSigned(r *http.Request, body []byte) bool {
	parts := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if parts == nil {
		return false
	}
	r.Header.Set("Host", r.Host)
	canonical := r.Method + "\n" + strings.ReplaceAll(r.URL.EscapedPath(), "%", "%25") + "\n" + r.URL.Query().Encode() + "\n"
	for name := range strings.SplitSeq(parts[2], ";") {
		canonical += name + ":" + r.Header.Get(name) + "\n"
	}
	canonical += fmt.Sprintf("\n%s\n%x", parts[2], sha256.Sum256(body))
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Amz-Date"), parts[1], sha256.Sum256([]byte(canonical)))
	key := []byte("AWS4secret")
	for _, step := range append(strings.Split(parts[1], "/"), text) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(step))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key) == parts[3]
}

func TestRequestsAreSignedForAWSAndANewTableGetsItsLocation(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "node", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_SESSION_TOKEN": "session", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "",
	} {
		t.Setenv(name, value)
	}
	var last string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		last = r.URL.EscapedPath() + " " + string(body)
		if !isSigned(r, body) || r.Header.Get("X-Amz-Security-Token") != "session" {
			http.Error(w, `{"message": "bad signature"}`, http.StatusForbidden)
			return
		}
		_, _ = fmt.Fprint(w, `{"overrides": {"prefix": "catalogs%2F123"}}`)
	}))
	defer server.Close()
	create := func(parameters string) error {
		c, err := newClient(server.URL + "/iceberg?warehouse=123:a/b&location=s3://theirs/&" + parameters)
		require.NoError(t, err)
		defer c.http.CloseIdleConnections()
		_, err = external{client: c, name: "db.t"}.create(t.Context(), &metadata{})
		return err
	}
	require.NoError(t, create("signing-region=eu-west-1"))
	require.Contains(t, last, "/iceberg/v1/catalogs%2F123/namespaces/db/tables ")
	require.Contains(t, last, `"location":"s3://theirs/db/t"`)
	require.ErrorContains(t, create("signing-region=us-east-1"), "403 Forbidden: bad signature")
}
