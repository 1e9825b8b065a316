package s3

import (
	"net/url"
	"os"
	"os/exec"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

func TestTheDoctorFindsABucketUsableAndSeesItsVersioning(t *testing.T) {
	bucket := newBucket(t)
	in, err := server.Located()
	require.NoError(t, err)
	program, err := server.BuildTidemark(in, t.TempDir())
	require.NoError(t, err)
	admin := server.SeaweedAdmin()
	doctor := func() string {
		kafka, err := server.FreeAddr()
		require.NoError(t, err)
		command := exec.CommandContext(t.Context(), program, "doctor", "--store", bucket, "--data-dir", t.TempDir(), "--kafka-listen", kafka, "--http-listen", "")
		command.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+admin.AccessKey, "AWS_SECRET_ACCESS_KEY="+admin.SecretKey)
		out, err := command.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	require.Regexp(t, `(?s)store fencing +ok .*store deletes +ok .*store versioning +ok .*store cost +ok `, doctor())

	location, err := url.Parse(bucket)
	require.NoError(t, err)
	client := s3.New(s3.Options{
		BaseEndpoint: new("http://" + shared.addr), UsePathStyle: true, Region: "us-east-1",
		Credentials: credentials.NewStaticCredentialsProvider(admin.AccessKey, admin.SecretKey, ""),
	})
	_, err = client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket: &location.Host, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	require.NoError(t, err)
	require.Regexp(t, `store versioning +warn +versioning is on`, doctor())
}
