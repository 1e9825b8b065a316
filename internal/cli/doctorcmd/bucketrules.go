package doctorcmd

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"cloud.google.com/go/storage"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"github.com/tidemark-io/tidemark/internal/base/secrets"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

const (
	rulesTimeout   = 20 * time.Second
	checkKept      = "store versioning"
	checkLifecycle = "store lifecycle"
	checkMarkers   = "store markers"
	checkKMS       = "store encryption"
)

// keeping says what a bucket keeps of deleted objects.
type keeping struct {
	versions, softDeleted bool
	// markers says that deletes leave markers, as in an S3 bucket that has ever had versioning.
	markers bool
}

// lifecycle says what the rules of a bucket do to the objects of a store.
type lifecycle struct{ removesObjects, leavesParts, removesVersions, removesMarkers bool }

// bucketRules reads what a provider does by itself.
type bucketRules interface {
	keeping(ctx context.Context) (keeping, error)
	lifecycle(ctx context.Context) (lifecycle, error)
}

// examineBucketRules takes a folder of the store whose objects have just been deleted.
func examineBucketRules(ctx context.Context, store *cloud.Store, storeURL, deletedFolder string) []Finding {
	location, err := url.Parse(storeURL)
	if err != nil { // the store was opened with it
		return nil
	}
	prefix := strings.Trim(location.Path, "/")
	if prefix != "" {
		prefix += "/"
	}
	onS3 := s3Rules{bucket: location.Host, prefix: prefix}
	onGCS := gcsRules{bucket: location.Host, prefix: prefix}
	onAzure := azureRules{deletedFolder: prefix + deletedFolder}
	switch {
	case store.As(&onS3.client):
		return append(judgeRules(ctx, onS3), onS3.judgeEncryption(ctx)...)
	case store.As(&onGCS.client):
		return judgeRules(ctx, onGCS)
	case store.As(&onAzure.client):
		return judgeRules(ctx, onAzure)
	}
	return nil
}

func judgeRules(ctx context.Context, rules bucketRules) []Finding {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	kept, keptErr := rules.keeping(ctx)
	found, err := rules.lifecycle(ctx)
	findings := []Finding{judgeKeeping(kept, keptErr), judgeLifecycle(found, err)}
	isTidied := found.removesMarkers && (found.removesVersions || !kept.versions)
	if kept.markers && err == nil && !isTidied {
		findings = append(findings, warn(checkMarkers, "no rule expires both noncurrent versions and delete markers, so listings get slower for ever"))
	}
	return findings
}

func judgeKeeping(kept keeping, err error) Finding {
	const effect = "so deleted objects are still billed, those of the WAL too, and 'table purge' cannot erase them; " +
		"keeping them for 7 days costs about $12 a month for each MB/s written"
	switch {
	case err != nil:
		return notChecked(checkKept, err)
	case kept.versions && kept.softDeleted:
		return warn(checkKept, "versioning and soft delete are on, %s", effect)
	case kept.versions:
		return warn(checkKept, "versioning is on, %s", effect)
	case kept.softDeleted:
		return warn(checkKept, "soft delete is on, %s", effect)
	}
	return Okay(checkKept, "the bucket keeps no deleted objects")
}

func judgeLifecycle(rules lifecycle, err error) Finding {
	switch {
	case err != nil:
		return notChecked(checkLifecycle, err)
	case rules.removesObjects:
		return fail(checkLifecycle, "a rule of the bucket deletes or archives objects of this store, which loses data; remove it")
	case rules.leavesParts:
		return warn(checkLifecycle, "no rule aborts incomplete multipart uploads, whose parts are billed")
	}
	return Okay(checkLifecycle, "no rule removes objects of this store")
}

// notChecked is only a warning, because the server needs no right to read the settings of its bucket.
func notChecked(check string, err error) Finding {
	reason := secrets.Remove(err).Error()
	if refused, isAnswer := errors.AsType[smithy.APIError](err); isAnswer {
		reason = "the store answers " + refused.ErrorCode()
	}
	return warn(check, "not checked, so look at the bucket's settings yourself: %s", render.Text(reason))
}

// overlaps reports whether some key begins with both prefixes.
func overlaps(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

type s3Rules struct {
	client         *s3.Client
	bucket, prefix string
}

func (r s3Rules) keeping(ctx context.Context) (keeping, error) {
	answer, err := r.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &r.bucket})
	if err != nil {
		return keeping{}, err
	}
	return keeping{versions: answer.Status == types.BucketVersioningStatusEnabled, markers: answer.Status != ""}, nil
}

// judgeEncryption says nothing if the bucket's default cannot be read, since most stores have no KMS.
func (r s3Rules) judgeEncryption(ctx context.Context) []Finding {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	answer, err := r.client.GetBucketEncryption(ctx, &s3.GetBucketEncryptionInput{Bucket: &r.bucket})
	if err != nil || answer.ServerSideEncryptionConfiguration == nil {
		return nil
	}
	for _, rule := range answer.ServerSideEncryptionConfiguration.Rules {
		byDefault := rule.ApplyServerSideEncryptionByDefault
		if byDefault != nil && byDefault.SSEAlgorithm == types.ServerSideEncryptionAwsKms && !aws.ToBool(rule.BucketKeyEnabled) {
			return []Finding{warn(checkKMS, "the bucket uses KMS without a Bucket Key, so each PUT and GET is also a billed request to KMS")}
		}
	}
	return nil
}

func (r s3Rules) lifecycle(ctx context.Context) (lifecycle, error) {
	found := lifecycle{leavesParts: true}
	answer, err := r.client.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: &r.bucket})
	if refused, isAnswer := errors.AsType[smithy.APIError](err); isAnswer && refused.ErrorCode() == "NoSuchLifecycleConfiguration" {
		return found, nil
	}
	if err != nil {
		return found, err
	}
	for _, rule := range answer.Rules {
		prefix, needsTags := s3Selection(rule)
		if rule.Status != types.ExpirationStatusEnabled || needsTags || !overlaps(prefix, r.prefix) {
			continue
		}
		if strings.HasPrefix(r.prefix, prefix) { // it covers the whole store
			found.leavesParts = found.leavesParts && rule.AbortIncompleteMultipartUpload == nil
			found.removesVersions = found.removesVersions || rule.NoncurrentVersionExpiration != nil
			found.removesMarkers = found.removesMarkers || (rule.Expiration != nil && aws.ToBool(rule.Expiration.ExpiredObjectDeleteMarker))
		}
		expires := rule.Expiration != nil && (aws.ToInt32(rule.Expiration.Days) > 0 || rule.Expiration.Date != nil)
		if expires || slices.ContainsFunc(rule.Transitions, needsRestore) {
			found.removesObjects = true
		}
	}
	return found, nil
}

// s3Selection returns the prefix that a rule applies to, and whether it needs tags, which no object of a store has.
func s3Selection(rule types.LifecycleRule) (prefix string, needsTags bool) {
	switch {
	case rule.Filter == nil:
		return aws.ToString(rule.Prefix), false //nolint:staticcheck // older rules still have it
	case rule.Filter.And != nil:
		return aws.ToString(rule.Filter.And.Prefix), len(rule.Filter.And.Tags) > 0
	}
	return aws.ToString(rule.Filter.Prefix), rule.Filter.Tag != nil
}

func needsRestore(t types.Transition) bool {
	return t.StorageClass == types.TransitionStorageClassGlacier || t.StorageClass == types.TransitionStorageClassDeepArchive
}

type gcsRules struct {
	client         *storage.Client
	bucket, prefix string
}

func (r gcsRules) keeping(ctx context.Context) (keeping, error) {
	settings, err := r.client.Bucket(r.bucket).Attrs(ctx)
	if err != nil {
		return keeping{}, err
	}
	softDeleted := settings.SoftDeletePolicy != nil && settings.SoftDeletePolicy.RetentionDuration > 0
	return keeping{versions: settings.VersioningEnabled, softDeleted: softDeleted}, nil
}

func (r gcsRules) lifecycle(ctx context.Context) (lifecycle, error) {
	settings, err := r.client.Bucket(r.bucket).Attrs(ctx)
	if err != nil {
		return lifecycle{}, err
	}
	return lifecycle{removesObjects: slices.ContainsFunc(settings.Lifecycle.Rules, r.deletesLiveObjects)}, nil
}

func (r gcsRules) deletesLiveObjects(rule storage.LifecycleRule) bool {
	c := rule.Condition
	onlyNoncurrent := c.Liveness == storage.Archived || c.NumNewerVersions > 0 || c.DaysSinceNoncurrentTime > 0 || !c.NoncurrentTimeBefore.IsZero()
	inStore := len(c.MatchesPrefix) == 0 || slices.ContainsFunc(c.MatchesPrefix, func(prefix string) bool { return overlaps(prefix, r.prefix) })
	return rule.Action.Type == storage.DeleteAction && inStore && !onlyNoncurrent
}

// azureRules looks at what deletes have left, because an account's settings are not part of the API for blobs.
type azureRules struct {
	client        *container.Client
	deletedFolder string
}

func (r azureRules) keeping(ctx context.Context) (keeping, error) {
	list := func(include container.ListBlobsInclude) (container.ListBlobsFlatResponse, error) {
		return r.client.NewListBlobsFlatPager(&container.ListBlobsFlatOptions{Prefix: &r.deletedFolder, Include: include}).NextPage(ctx)
	}
	page, err := list(container.ListBlobsInclude{Deleted: true, Versions: true})
	if err != nil { // an account with a hierarchical namespace has no versions
		page, err = list(container.ListBlobsInclude{Deleted: true})
	}
	var kept keeping
	if err != nil || page.Segment == nil {
		return kept, err
	}
	for _, blob := range page.Segment.BlobItems {
		kept.versions = kept.versions || blob.VersionID != nil
		kept.softDeleted = kept.softDeleted || aws.ToBool(blob.Deleted)
	}
	return kept, nil
}

func (azureRules) lifecycle(context.Context) (lifecycle, error) {
	return lifecycle{}, errors.New("a client of blobs cannot read the account's lifecycle management, which must not delete or archive them")
}
