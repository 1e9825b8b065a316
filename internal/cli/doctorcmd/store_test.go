package doctorcmd

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"cloud.google.com/go/storage"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"
	"google.golang.org/api/option"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func statuses(findings []Finding) string {
	var all []string
	for _, f := range findings {
		all = append(all, f.Status)
	}
	return strings.Join(all, " ")
}

func TestASoundStorePassesAndIsLeftEmpty(t *testing.T) {
	trial := &storeTrial{store: mem.New(), folder: "trial/"}
	findings, usable := trial.run(t.Context())
	require.True(t, usable)
	require.Len(t, findings, 5)
	require.NotContains(t, statuses(findings), StatusFail, "%v", findings)
	page, err := trial.store.List(t.Context(), objstore.ListRequest{})
	require.NoError(t, err)
	require.Empty(t, page.Objects)
}

func TestADirectoryIsTriedAndLeftAsItWas(t *testing.T) {
	path := t.TempDir()
	findings := examineStore(t.Context(), config.Server{Store: "file://" + path})
	require.Len(t, findings, 5)
	require.NotContains(t, statuses(findings), StatusFail, "%v", findings)
	require.Equal(t, StatusWarn, statuses(examineStore(t.Context(), config.Server{Store: path + "/missing"})))
	left, err := os.ReadDir(path)
	require.NoError(t, err)
	require.Empty(t, left)
}

// racyStore checks the condition of a write before it makes the write, as some S3-compatible stores do.
type racyStore struct{ objstore.Store }

func (s racyStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	if strings.HasSuffix(key, "race") {
		return s.Put(ctx, key, data)
	}
	return s.Store.PutIfAbsent(ctx, key, data)
}

func TestAStoreThatLetsTwoConditionalWritesWinFails(t *testing.T) {
	findings, _ := (&storeTrial{store: racyStore{mem.New()}, folder: "trial/"}).run(t.Context())
	require.Equal(t, StatusFail, findings[1].Status)
	require.Contains(t, findings[1].Detail, "8 of 8 concurrent conditional writes")
}

func TestAStoreThatDeniesWritesGetsOneFinding(t *testing.T) {
	denied := faultstore.New(mem.New(), faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied}))
	findings, usable := (&storeTrial{store: denied, folder: "trial/"}).run(t.Context())
	require.False(t, usable)
	require.Equal(t, StatusFail, statuses(findings))
	require.Contains(t, findings[0].Detail, "the keys are wrong")
}

func TestTheCostFollowsTheIntervalsOfTheWAL(t *testing.T) {
	cost := func(steady, blocked time.Duration) string {
		return estimateCost(config.Server{Streams: streamhost.StreamConfig{WALBatchInterval: steady, WALBlockedInterval: blocked}}).Detail
	}
	require.Contains(t, cost(0, 0), "up to $53 with steady writes, up to $260 with writers that wait")
	require.Contains(t, cost(time.Second, 0), "up to $14 with steady writes, up to $14 with")
	require.Contains(t, cost(0, config.None), "up to $53 with steady writes, a PUT for every write with")
}

// answering serves the first body whose key is in a request's query, and otherwise a refusal.
func answering(t *testing.T, bodies map[string]string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := "<Error><Code>AccessDenied</Code></Error>"
		for name, text := range bodies {
			if r.URL.Query().Has(name) {
				body = text
			}
		}
		if strings.HasPrefix(body, "<Error>") {
			w.WriteHeader(http.StatusForbidden)
		}
		_, _ = w.Write([]byte(body))
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestTheRulesOfAnS3BucketCountOnlyIfTheyReachTheStore(t *testing.T) {
	judge := func(bodies map[string]string) []Finding {
		client := s3.New(s3.Options{
			Region: "r", BaseEndpoint: new(answering(t, bodies)), UsePathStyle: true, Credentials: credentials.NewStaticCredentialsProvider("id", "secret", ""),
		})
		return judgeRules(t.Context(), s3Rules{client: client, bucket: "b", prefix: "prod/"})
	}
	const (
		abort  = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
		expire = "<Expiration><Days>30</Days></Expiration>"
		on     = "<Status>Enabled</Status>"
	)
	for rule, want := range map[string]string{
		on + abort: StatusOK,
		on + abort + "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>": StatusOK,
		on + abort + "<Filter><Prefix>prod/x</Prefix></Filter>":                                             StatusWarn,
		on + expire + "<Filter><Prefix>logs/</Prefix></Filter>":                                             StatusWarn,
		on + expire + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>":                            StatusWarn,
		"<Status>Disabled</Status>" + expire:                                                                StatusWarn,
		on + expire + "<Filter></Filter>":                                                                   StatusFail,
		on + expire + "<Prefix>prod/x</Prefix>":                                                             StatusFail,
		on + "<Transition><Days>9</Days><StorageClass>GLACIER</StorageClass></Transition>":                  StatusFail,
	} {
		found := judge(map[string]string{
			"versioning": "<VersioningConfiguration/>",
			"lifecycle":  "<LifecycleConfiguration><Rule>" + rule + "</Rule></LifecycleConfiguration>",
		})
		require.Equal(t, StatusOK+" "+want, statuses(found), rule)
	}
	found := judge(map[string]string{
		"versioning": "<VersioningConfiguration>" + on + "</VersioningConfiguration>",
		"lifecycle":  "<Error><Code>NoSuchLifecycleConfiguration</Code></Error>",
	})
	require.Contains(t, found[0].Detail, "versioning is on")
	require.Contains(t, found[1].Detail, "no rule aborts")
	for _, f := range judge(nil) {
		require.Equal(t, warn(f.Check, "not checked, so look at the bucket's settings yourself: the store answers AccessDenied"), f)
	}
}

func TestDeleteMarkersThatStayAndKMSWithoutABucketKeyAreFound(t *testing.T) {
	onS3 := func(bodies map[string]string) s3Rules {
		return s3Rules{bucket: "b", client: s3.New(s3.Options{Region: "r", BaseEndpoint: new(answering(t, bodies)), UsePathStyle: true})}
	}
	const (
		versions = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
		markers  = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
	)
	for _, c := range []struct {
		versioning, rule string
		warns            bool
	}{
		{"Enabled", versions + markers, false}, {"Enabled", versions, true}, {"Enabled", markers, true},
		{"Suspended", markers, false}, {"Suspended", "", true},
	} {
		found := judgeRules(t.Context(), onS3(map[string]string{
			"versioning": "<VersioningConfiguration><Status>" + c.versioning + "</Status></VersioningConfiguration>",
			"lifecycle":  "<LifecycleConfiguration><Rule><Status>Enabled</Status>" + c.rule + "</Rule></LifecycleConfiguration>",
		}))
		require.Equal(t, c.warns, found[len(found)-1].Check == checkMarkers, c)
	}
	for hasBucketKey, want := range map[bool]string{false: StatusWarn, true: ""} {
		rules := onS3(map[string]string{"encryption": fmt.Sprintf("<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"+
			"<SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>%t</BucketKeyEnabled></Rule>"+
			"</ServerSideEncryptionConfiguration>", hasBucketKey)})
		require.Equal(t, want, statuses(rules.judgeEncryption(t.Context())))
	}
}

func TestSoftDeleteAndDeletingRulesOfAGCSBucketAreFound(t *testing.T) {
	const deletes = `"lifecycle":{"rule":[{"action":{"type":"Delete"},"condition":{%s}}]}`
	for settings, want := range map[string]string{
		`"softDeletePolicy":{"retentionDurationSeconds":"0"}`:                     "ok ok",
		`"softDeletePolicy":{"retentionDurationSeconds":"604800"}`:                "warn ok",
		`"versioning":{"enabled":true},` + fmt.Sprintf(deletes, `"isLive":false`): "warn ok",
		fmt.Sprintf(deletes, `"age":3,"matchesPrefix":["logs/"]`):                 "ok ok",
		fmt.Sprintf(deletes, `"age":3`):                                           "ok FAIL",
	} {
		endpoint := answering(t, map[string]string{"alt": "{" + settings + "}"})
		client, err := storage.NewClient(t.Context(), option.WithEndpoint(endpoint), option.WithoutAuthentication(), option.WithHTTPClient(&http.Client{}))
		require.NoError(t, err)
		require.Equal(t, want, statuses(judgeRules(t.Context(), gcsRules{client: client, bucket: "b", prefix: "prod/"})), settings)
	}
}

func TestWhatAzureKeepsOfDeletedBlobsIsFound(t *testing.T) {
	for blobs, want := range map[string]string{
		"": "keeps no deleted objects",
		"<Blob><Name>a</Name><Deleted>true</Deleted></Blob>":  "soft delete is on",
		"<Blob><Name>a</Name><VersionId>1</VersionId></Blob>": "versioning is on",
	} {
		endpoint := answering(t, map[string]string{"include": "<EnumerationResults><Blobs>" + blobs + "</Blobs></EnumerationResults>"})
		client, err := container.NewClientWithNoCredential(endpoint+"/account/box", nil)
		require.NoError(t, err)
		found := judgeRules(t.Context(), azureRules{client: client, deletedFolder: "trial/"})
		require.Contains(t, found[0].Detail, want)
		require.Contains(t, found[1].Detail, "not checked")
	}
}
