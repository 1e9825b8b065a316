package cloudstore

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/stretchr/testify/require"
)

func TestARoleKeepsTheOtherOptionsOfTheURL(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": t.TempDir() + "/none", "AWS_ENDPOINT_URL_STS": "http://127.0.0.1:0",
	} {
		t.Setenv(name, value)
	}
	s, err := Open(t.Context(), "s3://b?endpoint=http://127.0.0.1:0&role=arn:aws:iam::1:role/r&fips=true&dualstack=true", Options{})
	require.NoError(t, err)
	o := s.s3.client.Options()
	require.Equal(t, aws.FIPSEndpointStateEnabled, o.EndpointOptions.UseFIPSEndpoint)
	require.Equal(t, aws.DualStackEndpointStateEnabled, o.EndpointOptions.UseDualStackEndpoint)
	require.Equal(t, aws.RequestChecksumCalculationWhenRequired, o.RequestChecksumCalculation)
	require.Equal(t, aws.ResponseChecksumValidationWhenRequired, o.ResponseChecksumValidation)
	require.NoError(t, s.Close())
}
