package compat

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
)

// It prints the name and the secret of each token.
const tokenCreations = `
{
	echo admin-secret | tidemark user create admin
	echo alice-secret | tidemark user create alice
	tidemark acl allow alice read,describe --table stock
	printf 'item,count\noar,8\n' | tidemark write stock --create --primary-key item --buckets 1
	tidemark topic create objects --partitions 3 --config tidemark.storage=object
} >&2
token() { echo -n "$1 "; tidemark token create "$@"; }
token shop --write orders,objects,clicks,otel_logs --expires 36000d
token expired --write orders --expires 1ms
token revoked --write orders
tidemark token revoke revoked >&2
TIDEMARK_CLIENT_USER=alice:alice-secret token reader --read stock
printf 'former-secret\ngithub-secret\n' | token github --write hooks --webhook github
echo stripe-secret | token stripe --write hooks --webhook stripe
echo whsec_$(printf standard-secret | base64) | token standard --write hooks --webhook standard
`

const otlpLog = `{"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": "%s"}}]}]}]}`

// httpWrites are sent with an idempotency key. Each body has one record, with a text in place of %s.
var httpWrites = []struct {
	topic, path, contentType, body string
	status                         int
	// answer is a regular expression.
	answer string
}{
	{"orders", "/v0/events?name=orders&wait=true", "", `{"note": "%s"}`, 200, `^{"successful_rows":1,"quarantined_rows":0}\n$`},
	{"objects", "/v0/events?name=objects&allow_no_table=true", "", `{"note": "%s"}`, 202, `^{"successful_rows":1,"quarantined_rows":0}\n$`},
	{"otel_logs", "/v1/logs", "application/json", otlpLog, 200, `^{}\n?$`},
	{
		"clicks", "/topics/clicks", "application/vnd.kafka.json.v2+json", `{"records": [{"key": "a", "value": "%s"}]}`, 200,
		`^{"key_schema_id":null,"offsets":\[{"partition":\d,"offset":\d,"error_code":null,"error":null}\],"value_schema_id":null}\n$`,
	},
}

// The answer to a request with logs does not wait for their table.
const keepLogs = `
until tidemark table describe otel_logs >&2; do sleep 0.2; done
tidemark table alter otel_logs --retention 36500d
`

// A retry to a recording may be stored again, so equal rows count once.
const rowsFromHTTP = `
column() { tidemark read $1 --columns $2 --format csv | tail -n +2 | sort -u | xargs; }
until [ "$(column otel_logs Body)" = 'after before' ]; do sleep 0.2; done
column orders note
column hooks _key
`

// tokens has the secret of each by its name.
type tokens map[string]string

func TestReleasedTokensWebhooksAndIdempotencyKeysStayValid(t *testing.T) {
	scenario{name: "tokens", first: "0.6.0", variants: []variant{killed, stopped}}.run(t, testTokens)
}

func testTokens(t *testing.T, u *upgrade) {
	s, err := server.NewSecuredTidemark(t.TempDir(), u.options(u.storeFlags()...))
	require.NoError(t, err)
	u.inRelease(func() {
		u.released.start(t, s.Server)
		u.note("secrets", u.released.shell(t, s, tokenCreations))
		secrets := u.tokens()
		secrets.write(t, s.Server, "before")
		u.released.shell(t, s, keepLogs)
		secrets.deliverWebhooks(t, s.Server, "1")
		secrets.requireRights(t, s.Server)
		u.note("list", u.released.shell(t, s, "tidemark token list --output json"))
		u.stop(s.Server)
	})
	secrets := u.tokens()
	recovered, _ := u.recoverCopy()

	current.start(t, s.Server)
	require.Equal(t, u.savedPart(u.noted("list")), u.savedPart(u.client.shell(t, s, "tidemark token list --output json")))
	secrets.requireRights(t, s.Server)
	secrets.write(t, s.Server, "before")
	for _, w := range httpWrites {
		u.requireStoredOnce(s.Server, w.topic)
	}
	secrets.write(t, s.Server, "after")
	secrets.deliverWebhooks(t, s.Server, "1")
	secrets.deliverWebhooks(t, s.Server, "2")
	require.Equal(t, "after before\ngithub1 github2 standard1 standard2 stripe1 stripe2\n", current.shell(t, s, rowsFromHTTP))

	current.shell(t, s, "tidemark user delete alice")
	require.Equal(t, http.StatusUnauthorized, secrets.lookup("reader", "stock").send(t, s.Server).status, "a token ends with its creator")
	u.stopAndCheck(s.Server)

	current.start(t, recovered)
	require.Equal(t, `{"item":"oar","count":8}`+"\n", secrets.lookup("reader", "stock").send(t, recovered).body)
	require.Equal(t, http.StatusUnauthorized, secrets.lookup("revoked", "stock").send(t, recovered).status)
}

// savedPart parses a list of tokens. Their last use and refusals are saved only each minute and at a clean stop, so a kill may lose them.
func (u *upgrade) savedPart(list string) (parsed []map[string]any) {
	require.NoError(u.t, json.Unmarshal([]byte(list), &parsed))
	if !u.killed {
		return parsed
	}
	for _, token := range parsed {
		delete(token, "last_used_ms")
		delete(token, "refusals")
	}
	return parsed
}

func (u *upgrade) tokens() tokens {
	secrets := tokens{}
	for line := range strings.Lines(u.noted("secrets")) {
		name, secret, _ := strings.Cut(strings.TrimSpace(line), " ")
		secrets[name] = secret
	}
	return secrets
}

func (s tokens) lookup(token, table string) request {
	return request{method: "GET", path: "/v0/tables/" + table + "/rows?key=oar&format=jsonl&token=" + s[token]}
}

// requireRights stores nothing.
func (s tokens) requireRights(t *testing.T, to *server.Server) {
	event := func(token, topic string) request {
		return request{method: "POST", path: "/v0/events?name=" + topic + "&token=" + s[token], body: "{}"}
	}
	assert.Equal(t, `{"item":"oar","count":8}`+"\n", s.lookup("reader", "stock").send(t, to).body)
	assert.Equal(t, http.StatusForbidden, s.lookup("reader", "orders").send(t, to).status)
	assert.Equal(t, http.StatusForbidden, s.lookup("shop", "stock").send(t, to).status)
	assert.Equal(t, http.StatusForbidden, event("shop", "hooks").send(t, to).status)
	assert.Equal(t, http.StatusForbidden, event("github", "hooks").send(t, to).status)
	assert.Equal(t, http.StatusUnauthorized, event("expired", "orders").send(t, to).status)
	assert.Equal(t, http.StatusUnauthorized, event("revoked", "orders").send(t, to).status)
	for _, sender := range webhookSenders {
		assert.Equal(t, http.StatusForbidden, s.delivery(sender, "another-secret", "0").send(t, to).status, sender)
	}
}

// write sends each of [httpWrites]. The text is also the idempotency key.
func (s tokens) write(t *testing.T, to *server.Server, text string) {
	for _, w := range httpWrites {
		headers := map[string]string{"Authorization": "Bearer " + s["shop"], "Idempotency-Key": text, "Content-Type": w.contentType}
		got := request{method: "POST", path: w.path, body: fmt.Sprintf(w.body, text), headers: headers}.send(t, to)
		require.Equal(t, w.status, got.status, "%s: %s", w.path, got.body)
		require.Regexp(t, w.answer, got.body, w.path)
	}
}

// requireStoredOnce checks a topic to which one request was sent, and then again. A key expires after 15 minutes, so
// a recording may store it twice. Both records then have the producer id by which the log would have found the retry.
func (u *upgrade) requireStoredOnce(s *server.Server, topic string) {
	t := u.t
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()), kgo.ConsumeTopics(topic))
	require.NoError(t, err)
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(deadline(t), topic)
	require.NoError(t, err)
	require.NoError(t, ends.Error())
	count := 0
	ends.Each(func(end kadm.ListedOffset) { count += int(end.Offset) })
	if u.releaseRuns() || count != 2 {
		require.Equal(t, 1, count, topic)
		return
	}
	var producers []string
	for len(producers) < count {
		fetches := client.PollFetches(deadline(t))
		require.NoError(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			require.Positive(t, r.ProducerID, topic)
			producers = append(producers, fmt.Sprint(r.Partition, r.ProducerID, r.ProducerEpoch))
		}
	}
	require.Equal(t, producers[0], producers[1], topic)
}

// webhookSenders are also the names of their tokens. GitHub is first, since its delivery creates a table with a column more.
var webhookSenders = []string{"github", "stripe", "standard"}

func (s tokens) deliverWebhooks(t *testing.T, to *server.Server, number string) {
	deliveries := []request{s.delivery("github", "former-secret", number)}
	for _, sender := range webhookSenders {
		deliveries = append(deliveries, s.delivery(sender, sender+"-secret", number))
	}
	for _, r := range deliveries {
		got := r.send(t, to)
		require.Equal(t, http.StatusOK, got.status, got.body)
	}
}

// delivery signs an event as a sender does. Its id is the sender's name and the number.
func (s tokens) delivery(sender, secret, number string) request {
	id := sender + number
	body := `{"id": "` + id + `"}`
	now := fmt.Sprint(time.Now().Unix())
	sign := func(text string) []byte {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	headers := map[string]map[string]string{
		"github": {"X-GitHub-Delivery": id, "X-GitHub-Event": "push", "X-Hub-Signature-256": fmt.Sprintf("sha256=%x", sign(body))},
		"stripe": {"Stripe-Signature": fmt.Sprintf("t=%s,v1=%x", now, sign(now+"."+body))},
		"standard": {
			"Webhook-Id": id, "Webhook-Timestamp": now, "Webhook-Signature": "v1," + base64.StdEncoding.EncodeToString(sign(id+"."+now+"."+body)),
		},
	}
	return request{method: "POST", path: "/v0/webhooks?wait=true&token=" + s[sender], body: body, headers: headers[sender]}
}
