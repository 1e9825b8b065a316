package cloudstore

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"
	"gocloud.dev/blob"
)

// It fails once gocloud.dev is fixed. No request is sent.
func TestGocloudIgnoresTheNumberOfAttempts(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": t.TempDir() + "/none", "AWS_MAX_ATTEMPTS": "7",
	} {
		t.Setenv(name, value)
	}
	bucket, err := blob.OpenBucket(t.Context(), "s3://b?region=r&endpoint=http://127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, bucket.Close()) }()
	var client *s3.Client
	require.True(t, bucket.As(&client))
	require.NotEqual(t, 7, client.Options().Retryer.MaxAttempts(), "configure need not read AWS_MAX_ATTEMPTS")
}
