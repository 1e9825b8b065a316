package security

import (
	"context"
	"crypto/tls"
	byteorder "encoding/binary"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/server"
)

// rawClient sends requests as they are, without a client library's routing and retries.
type rawClient struct {
	t    *testing.T
	conn net.Conn
}

func connect(t *testing.T, s *server.Secured, user string) rawClient {
	conn, err := tls.Dial("tcp", s.SSL, s.TLS(user))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return rawClient{t, conn}
}

func (c rawClient) do(req kmsg.Request) kmsg.Response {
	require.NoError(c.t, c.conn.SetDeadline(time.Now().Add(patience)))
	_, err := c.conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
	require.NoError(c.t, err)
	var size uint32
	require.NoError(c.t, byteorder.Read(c.conn, byteorder.BigEndian, &size), "%#v", req)
	frame := make([]byte, size)
	_, err = io.ReadFull(c.conn, frame)
	require.NoError(c.t, err)
	resp, header := req.ResponseKind(), 4
	if resp.IsFlexible() {
		header++
	}
	require.NoError(c.t, resp.ReadFrom(frame[header:]))
	return resp
}

// rights lists the ACLs of each user of the matrix, as [!]RESOURCE:OPERATION, where ! denies.
func rights() []string {
	all := []string{
		"", "topic:all !topic:read", "topic:all !topic:describe", "topic:read group:read", "topic:describe group:all transactionalid:all",
		"group:all transactionalid:all", "topic:all transactionalid:all", "topic:all group:all", "topic:all group:all transactionalid:all",
		"topic:describe cluster:create",
	}
	for _, row := range []string{
		"topic read write create delete alter describe describeconfigs alterconfigs", "group read delete describe", "transactionalid write describe",
		"cluster create alter describe clusteraction describeconfigs alterconfigs idempotentwrite all",
	} {
		words := strings.Fields(row)
		for _, op := range words[1:] {
			all = append(all, words[0]+":"+op)
		}
	}
	return all
}

// prepareMatrix gives each user a topic of their name, and their rights on everything whose name starts with it.
func prepareMatrix(t *testing.T, s *server.Secured) []kmsg.CreateTopicsResponseTopic {
	topics, acls := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60_000}, &kmsg.CreateACLsRequest{Version: 3}
	for i, list := range rights() {
		user := fmt.Sprintf("u%02d", i)
		topics.Topics = append(topics.Topics, kmsg.CreateTopicsRequestTopic{Topic: user, NumPartitions: 1, ReplicationFactor: 1})
		for right := range strings.FieldsSeq(list) {
			a := kmsg.CreateACLsRequestCreation{
				ResourceName: user, ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed, Principal: "User:" + user, Host: "127.0.0.1",
				PermissionType: kmsg.ACLPermissionTypeAllow,
			}
			if right[0] == '!' {
				right, a.PermissionType = right[1:], kmsg.ACLPermissionTypeDeny
			}
			resource, op, _ := strings.Cut(right, ":")
			require.NoError(t, a.ResourceType.UnmarshalText([]byte(resource)))
			require.NoError(t, a.Operation.UnmarshalText([]byte(op)))
			if resource == "cluster" {
				a.ResourceName, a.ResourcePatternType = "kafka-cluster", kmsg.ACLResourcePatternTypeLiteral
			}
			acls.Creations = append(acls.Creations, a)
		}
	}
	admin := connect(t, s, "admin")
	admin.do(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
	created := admin.do(topics).(*kmsg.CreateTopicsResponse).Topics
	require.Equal(t, make([]int64, len(acls.Creations)), codes(admin.do(acls)))
	last := connect(t, s, created[len(created)-1].Topic)
	require.Eventually(t, func() bool { // Kafka applies metadata and loads coordinators after it has answered
		return len(authtest.Denials(last.do(&kmsg.DescribeLogDirsRequest{Version: 4}))) == 0 &&
			slices.Max(codes(admin.do(&kmsg.OffsetFetchRequest{Version: 7, Group: "g"}))) == 0
	}, patience, 20*time.Millisecond)
	return created
}

// codes lists every error code of a response.
func codes(resp kmsg.Response) []int64 { return numbers(reflect.ValueOf(resp).Elem(), "ErrorCode") }

func numbers(v reflect.Value, suffix string) (all []int64) {
	for field, value := range v.Fields() {
		if strings.HasSuffix(field.Name, suffix) {
			all = append(all, value.Int())
		} else if value.Kind() == reflect.Slice && field.Type.Elem().Kind() == reflect.Struct {
			for i := range value.Len() {
				all = append(all, numbers(value.Index(i), suffix)...)
			}
		}
	}
	return all
}

// commonAPIs returns the versions that both servers have of each API, with DeleteTopics last.
func commonAPIs(a, b rawClient) (common []kmsg.ApiVersionsResponseApiKey) {
	theirs := b.do(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys
	for _, k := range a.do(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
		i := slices.IndexFunc(theirs, func(o kmsg.ApiVersionsResponseApiKey) bool { return o.ApiKey == k.ApiKey })
		if i < 0 || k.ApiKey == kmsg.ApiVersions.Int16() {
			continue
		}
		k.MinVersion, k.MaxVersion = max(k.MinVersion, theirs[i].MinVersion), min(k.MaxVersion, theirs[i].MaxVersion)
		if k.ApiKey == kmsg.Produce.Int16() {
			k.MinVersion = 3
		}
		common = append(common, k)
	}
	i := slices.IndexFunc(common, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.DeleteTopics.Int16() })
	return slices.Concat(common[:i], common[i+1:], common[i:i+1])
}

// matrix returns, by request, the authorization failures of each user, and the operations that each is told of.
func matrix(t *testing.T, s *server.Secured, apis []kmsg.ApiVersionsResponseApiKey) map[string][]string {
	cells := map[string][]string{}
	for _, topic := range prepareMatrix(t, s) {
		c := connect(t, s, topic.Topic)
		for _, req := range []kmsg.Request{
			&kmsg.MetadataRequest{Version: 10, IncludeClusterAuthorizedOperations: true, IncludeTopicAuthorizedOperations: true},
			&kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true},
		} {
			name := "operations in " + kmsg.NameForKey(req.Key())
			cells[name] = append(cells[name], fmt.Sprint(numbers(reflect.ValueOf(c.do(req)).Elem(), "AuthorizedOperations")))
		}
		ask := func(key, version int16, suffix string, id [16]byte) {
			name := fmt.Sprintf("%s v%d%s", kmsg.NameForKey(key), version, suffix)
			cells[name] = append(cells[name], fmt.Sprint(authtest.Denials(c.do(authtest.Request(key, version, topic.Topic+suffix, id)))))
		}
		for _, a := range apis {
			ask(a.ApiKey, a.MaxVersion, "-missing", [16]byte{9})
			for _, version := range slices.Compact([]int16{a.MinVersion, a.MaxVersion}) {
				ask(a.ApiKey, version, "", topic.TopicID)
			}
		}
		ask(kmsg.Metadata.Int16(), 3, "-autocreated", [16]byte{})
	}
	return cells
}

func invalidRequests() (all []kmsg.Request) {
	type acl = kmsg.CreateACLsRequestCreation
	for _, spoil := range []func(*acl){
		func(a *acl) { a.ResourceName = "" }, func(a *acl) { a.Principal = "x" }, func(a *acl) { a.ResourceType = kmsg.ACLResourceTypeCluster },
		func(a *acl) { a.Operation = kmsg.ACLOperationClusterAction },
	} {
		req := authtest.Request(kmsg.CreateACLs.Int16(), 3, "User:x", [16]byte{}).(*kmsg.CreateACLsRequest)
		req.Creations[0].Host = "*"
		spoil(&req.Creations[0])
		all = append(all, req)
	}
	type upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	for _, u := range (upsertions{
		{Mechanism: 1, Iterations: 4096}, {Name: "x", Mechanism: 9, Iterations: 4096}, {Name: "x", Mechanism: 1, Iterations: 1}, {Name: "x", Mechanism: 1, Iterations: 1 << 20},
	}) {
		u.Salt, u.SaltedPassword = []byte("salt"), make([]byte, 32)
		all = append(all, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: upsertions{u}})
	}
	type ops = []kmsg.AlterClientQuotasRequestEntryOp
	for _, op := range (ops{{Key: "x", Value: 1}, {Key: "producer_byte_rate"}, {Key: "producer_byte_rate", Value: 1.5}, {Key: "producer_byte_rate", Remove: true}}) {
		all = append(all, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{
			{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user"}}, Ops: ops{op}},
		}})
	}
	type components = []kmsg.DescribeClientQuotasRequestComponent
	return append(all,
		&kmsg.DescribeClientQuotasRequest{Components: components{{EntityType: "x", MatchType: 2}}},
		&kmsg.DescribeClientQuotasRequest{Components: components{{EntityType: "user"}}},
		&kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "x"}}},
		&kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "x"}, {Name: "x"}}},
		&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "x", Mechanism: 1}}},
		&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, &kmsg.SASLAuthenticateRequest{})
}

func TestBesideApacheKafka(t *testing.T) {
	t.Setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")
	kafka, err := server.StartSecuredKafka(t.Context(), install, t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { _ = kafka.Kill() })
	ours := start(t, t.TempDir())

	t.Run("the same rights get the same codes", func(t *testing.T) {
		apis := commonAPIs(connect(t, ours, "admin"), connect(t, kafka, "admin"))
		got, want := matrix(t, ours, apis), matrix(t, kafka, apis)
		t.Logf("%d requests by %d users", len(want), len(rights()))
		for request := range want {
			var differences []string
			for i, right := range rights() {
				if got[request][i] != want[request][i] {
					differences = append(differences, fmt.Sprintf("{%s} gets %s, from Kafka %s", right, got[request][i], want[request][i]))
				}
			}
			if differences != nil {
				t.Errorf("%s: %s", request, strings.Join(differences, "; "))
			}
		}
	})
	t.Run("invalid changes get the same codes", func(t *testing.T) {
		a, b := connect(t, kafka, "admin"), connect(t, ours, "admin")
		for _, req := range invalidRequests() {
			assert.Equal(t, codes(a.do(req)), codes(b.do(req)), "%+v", req)
		}
	})
	t.Run("an import takes users, ACLs and quotas", func(t *testing.T) {
		administer(t, kafka, "topic create orders", "user create carol", "acl allow carol write --topic ord*", "acl deny carol write --topic orders",
			"quota set carol --client-id * --produce 5MiB --fetch 1MiB", "quota delete carol --client-id * --fetch", "user create gone")
		require.Eventually(t, func() bool { return strings.Count(administer(t, kafka, "user list"), "SCRAM") == 4 }, patience, 20*time.Millisecond)
		administer(t, kafka, "user delete gone", "acl delete carol --permission deny --execute")
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		require.NoError(t, kafka.Stop(ctx))
		dir := t.TempDir()
		require.Contains(t, run(t, tidemark("import kafka-dir --execute", kafka.DataDir(), "--data-dir", filepath.Join(dir, "data")), ""), "With 1 user,")
		s := start(t, dir)
		run(t, tidemark("produce orders --server", s.SASLPlaintext, "--user", "carol:"+password), "hello\n")
		fails(t, tidemark("produce u00 --server", s.SASLPlaintext, "--user", "carol:"+password), "TOPIC_AUTHORIZATION_FAILED")
		require.Contains(t, administer(t, s, "quota list"), "carol * 5MiB/s - -")
	})
}
