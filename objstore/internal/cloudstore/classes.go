package cloudstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"gocloud.dev/gcerrors"

	"github.com/tidemark-io/tidemark/objstore"
)

// classOf determines the class of a provider's error in a call. Only the store's own code says that an object is absent or that access is
// denied: a gateway answers with any status while its store is away. A class that makes no sense for the call is taken as such an answer too.
func classOf(op objstore.Op, err error) error {
	class := classOfAnswer(err)
	var callsWithClass []objstore.Op
	switch class {
	case objstore.ErrNotFound:
		callsWithClass = []objstore.Op{objstore.OpGet, objstore.OpReadRange, objstore.OpHead, objstore.OpDelete}
	case objstore.ErrExists:
		callsWithClass = []objstore.Op{objstore.OpPutIfAbsent, objstore.OpWrite, objstore.OpFinish}
	default:
		return class
	}
	if !slices.Contains(callsWithClass, op) {
		return objstore.ErrTransient
	}
	return class
}

// classOfAnswer goes by the provider's error code, then the HTTP status, then gocloud.dev's code. What failed before there was a
// response (connections, names, time-outs) is transient. A response with an unknown code, such as one of status 400, has no class.
func classOfAnswer(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return objstore.ErrTransient // a time-out inside the library: the caller's own context has not ended
	}
	if errors.Is(err, errFolder) {
		return objstore.ErrNotFound
	}
	status, code := answer(err)
	if class, known := byCode(code); known {
		return class
	}
	if status != 0 {
		return byStatus(status, code != "")
	}
	// gocloud.dev reports an Azure host name that does not resolve as a missing object, and finds that by the error's text.
	if _, isOfNetwork := errors.AsType[*net.OpError](err); isOfNetwork || strings.Contains(err.Error(), "no such host") {
		return objstore.ErrTransient
	}
	switch gcerrors.Code(err) {
	case gcerrors.NotFound:
		return objstore.ErrNotFound
	case gcerrors.FailedPrecondition, gcerrors.AlreadyExists:
		return objstore.ErrExists
	case gcerrors.PermissionDenied:
		return objstore.ErrDenied
	case gcerrors.ResourceExhausted:
		return objstore.ErrThrottled
	case gcerrors.InvalidArgument:
		return objstore.ErrInvalid
	case gcerrors.Unimplemented:
		return nil
	}
	return objstore.ErrTransient
}

// answer is the HTTP status and the provider's own word for an error, zero and empty if there was no answer.
func answer(err error) (status int, code string) {
	var api smithy.APIError
	if errors.As(err, &api) {
		code = api.ErrorCode()
	}
	var aws *awshttp.ResponseError
	if errors.As(err, &aws) {
		if isMadeUp(aws.HTTPStatusCode(), code) {
			code = ""
		}
		return aws.HTTPStatusCode(), code
	}
	if status, code := others.Answer(err); status != 0 {
		return status, code
	}
	return 0, code
}

// isMadeUp reports whether a code is what the AWS SDK puts in the place of a missing one: the name of the status. A few of S3's own codes
// are such names too, but their status says the same.
func isMadeUp(status int, code string) bool {
	return code == "UnknownError" || code == strings.ReplaceAll(http.StatusText(status), " ", "")
}

// byCode knows the words that say more than the status.
func byCode(code string) (class error, known bool) {
	if isExpired(code) {
		return objstore.ErrTransient, true
	}
	switch code {
	case "NoSuchKey", "BlobNotFound", "notFound":
		return objstore.ErrNotFound, true
	case "NoSuchBucket", "ContainerNotFound", "AccountIsDisabled": // 404, but waiting does not help
		return objstore.ErrDenied, true
	case "BlobAlreadyExists": // 409
		return objstore.ErrExists, true
	case "ConditionalRequestConflict", "OperationAborted": // 409: two conditional puts at once, neither has won yet
		return objstore.ErrTransient, true
	case "RequestTimeout", "RequestTimeTooSkewed", "NoSuchUpload": // 400, 403, 404: a fresh request may pass
		return objstore.ErrTransient, true
	case "IDPCommunicationError", "InvalidIdentityToken": // 400: STS cannot reach the identity provider, or lacks its newest key
		return objstore.ErrTransient, true
	case "KMS.DisabledException", "KMS.NotFoundException", "KMS.KMSInvalidStateException": // 400
		return objstore.ErrDenied, true
	case "SlowDown", "ServerBusy", "TooManyRequests", "rateLimitExceeded", "userRateLimitExceeded":
		return objstore.ErrThrottled, true
	case "Throttling", "ThrottlingException", "KMS.ThrottlingException": // 400, of STS and KMS
		return objstore.ErrThrottled, true
	}
	return nil, false
}

func byStatus(status int, hasCode bool) error {
	switch status {
	case http.StatusPreconditionFailed:
		return objstore.ErrExists
	case http.StatusUnauthorized, http.StatusMovedPermanently:
		return objstore.ErrDenied
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return objstore.ErrThrottled
	case http.StatusRequestedRangeNotSatisfiable:
		return objstore.ErrInvalid
	case http.StatusNotFound, http.StatusConflict, http.StatusRequestTimeout:
		return objstore.ErrTransient
	case http.StatusNotImplemented, http.StatusMethodNotAllowed, http.StatusHTTPVersionNotSupported:
		return nil
	}
	if !hasCode || status >= 500 || status/100 == 2 { // a success fails if its body is cut off, or reports a late error
		return objstore.ErrTransient
	}
	if status == http.StatusForbidden {
		return objstore.ErrDenied
	}
	return nil
}

// withAdvice adds the option of the URL that may cure an answer of S3.
func (s *Store) withAdvice(err error) error {
	answered, isAnswer := errors.AsType[*awshttp.ResponseError](err)
	if !isAnswer || s.s3 == nil || isOfCredentials(err) {
		return err
	}
	options, status := s.s3.client.Options(), answered.HTTPStatusCode()
	if region := answered.Response.Header.Get("X-Amz-Bucket-Region"); region != "" && region != options.Region && status != http.StatusNotFound {
		return fmt.Errorf("%w (the bucket is in another region: region=%s)", err, region)
	}
	isAmazon := answered.Response.Request != nil && strings.HasSuffix(answered.Response.Request.URL.Hostname(), ".amazonaws.com")
	if s.checksums && !isAmazon && (status == http.StatusBadRequest || status == http.StatusNotImplemented) {
		return fmt.Errorf("%w (if the store does not know S3's checksum headers: request_checksum_calculation=when_required)", err)
	}
	return err
}

// isOfCredentials reports whether a call has failed in a request to another service than S3, such as STS.
func isOfCredentials(err error) bool {
	for {
		operation, found := errors.AsType[*smithy.OperationError](err)
		if !found || operation.ServiceID != s3.ServiceID {
			return found
		}
		err = operation.Err
	}
}

// isExpired reports whether S3 or STS refused temporary credentials that fresh ones would replace.
func isExpired(code string) bool {
	return code == "ExpiredToken" || code == "ExpiredTokenException" || code == "TokenRefreshRequired"
}
