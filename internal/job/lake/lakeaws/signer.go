package lakeaws

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/tidemark-io/tidemark/internal/base/secrets"
)

// Signer signs requests with AWS Signature Version 4. It is not safe for concurrent use.
type Signer struct {
	// Service is the signing name, such as glue.
	Service string
	Region  string

	credentials aws.CredentialsProvider // nil before the first request
}

// Sign adds the signature of a request with the given body. The request must have all its headers.
func (s *Signer) Sign(ctx context.Context, r *http.Request, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if s.credentials == nil {
		loaded, err := config.LoadDefaultConfig(ctx, config.WithRegion(s.Region))
		if err != nil {
			return secrets.Remove(err)
		}
		s.credentials = loaded.Credentials // which caches and renews them
	}
	credentials, err := s.credentials.Retrieve(ctx)
	if err != nil {
		return secrets.Remove(err)
	}
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	r.Header.Set("X-Amz-Content-Sha256", hash)
	return v4.NewSigner().SignHTTP(ctx, credentials, r, hash, s.Service, s.Region, time.Now())
}
