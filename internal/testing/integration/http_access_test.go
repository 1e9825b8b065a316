package integration

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

func (c caller) token(name, body string) string {
	c.t.Helper()
	return gjson.Get(c.expect(200, "POST token?name="+name, body), "secret").Str
}

// dataRoutes returns every route for events and reads, about the topic and the table "secret".
func dataRoutes(t *testing.T) (all []string) {
	description, err := os.ReadFile("../../listener/httpapi/openapi.json")
	require.NoError(t, err)
	names := strings.NewReplacer("{topic}", "secret", "{table}", "secret", "{partition}", "0")
	for path, methods := range gjson.GetBytes(description, "paths").Map() {
		for method := range methods.Map() {
			all = append(all, strings.ToUpper(method)+" "+names.Replace(path)+"?name=secret&key=1&q=select+*+from+secret")
		}
	}
	require.NotEmpty(t, all)
	slices.Sort(all)
	return all
}

// openSecured returns callers of a node whose HTTP listener needs a login. The guest has no rights.
func openSecured(t *testing.T, log *lockedText) (anonymous, admin, guest caller) {
	anonymous = openConsole(t, func(c *node.Config) {
		secured(c)
		c.HTTP = c.Kafka[0].Listen
		c.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	admin = caller{t, anonymous.node, "admin"}
	admin.expect(200, "POST user?name=guest", `{"password": "`+password+`"}`)
	return anonymous, admin, caller{t, anonymous.node, "guest"}
}

func guestACL(operation, name string) string {
	return fmt.Sprintf(`{"principal": "User:guest", "host": "*", "permission": "allow", "operation": %q, "resource": "topic", "name": %q, "pattern": "literal"}`,
		operation, name)
}

func TestHTTP_EveryRouteRefusesCallersWithoutTheRight(t *testing.T) {
	t.Parallel()
	log := &lockedText{}
	anonymous, admin, guest := openSecured(t, log)
	admin.expect(200, "POST /v0/events?name=secret&wait=true", `{"n": 1}`)
	tokens := []string{admin.token("w", `{"write": ["other"]}`), admin.token("r", `{"read": ["other"]}`)}
	reader, writer := admin.token("reader", `{"read": ["secret"]}`), admin.token("writer", `{"write": ["secret"]}`)
	const body = "select * from secret"
	for _, route := range dataRoutes(t) {
		anonymous.expect(401, route, body)
		if strings.Contains(route, "openapi") {
			continue
		}
		guest.expect(403, route, body)
		for _, token := range tokens {
			anonymous.expect(403, route+"&token="+token, body)
		}
		if strings.Contains(route, "/sql") || strings.Contains(route, "/rows") {
			anonymous.expect(403, route, body, "Authorization", "Bearer "+writer)
		} else {
			anonymous.expect(403, route, body, "Authorization", "Bearer "+reader)
		}
	}
	for _, route := range []string{"GET tokens", "POST token?name=more", "GET /metrics", "GET /registry/subjects", "GET table/rows?name=secret"} {
		anonymous.expect(401, route, `{}`, "Authorization", "Bearer "+reader)
	}
	anonymous.expect(200, "POST /v0/events?name=secret&wait=true", `{"n": 2}`, "Authorization", securitytest.Basic("anyone", writer))
	anonymous.has("POST /v0/sql?token="+reader, body, "data.#.n", "[1,2]")
	anonymous.expect(403, "POST /v0/sql?token="+reader, "select * from kafka.secret")
	admin.expect(200, "POST /v0/events?name=shop.clicks&wait=true", `{"n": 1}`) // the topic and the table have one name in ACLs
	dotted := "POST /v0/sql?token=" + admin.token("dotted", `{"read": ["shop.clicks"]}`)
	anonymous.has(dotted, "select * from shop.clicks", "rows", "1")
	anonymous.expect(403, dotted, `select * from kafka."shop.clicks"`)
	anonymous.expect(403, dotted, `select * from kafka."shop.clicks@typed"`)
	anonymous.expect(401, "POST /v0/sql?token="+reader[:len(reader)-1], body)

	log.Lock()
	defer log.Unlock()
	require.Contains(t, log.text.String(), "token created")
	require.NotContains(t, log.text.String(), "tmk_")
}

func TestHTTP_ATokenHasTheCurrentRightsOfItsCreator(t *testing.T) {
	t.Parallel()
	anonymous, admin, guest := openSecured(t, &lockedText{})
	admin.expect(200, "POST topic?name=t", `{}`)
	admin.token("foreign", `{"write": ["t"]}`)
	guest.expect(403, "POST token?name=mine", `{"write": ["t"]}`)
	admin.expect(200, "POST acl", guestACL("write", "t"))
	admin.expect(200, "POST acl", guestACL("write", "absent"))
	token := guest.token("mine", `{"write": ["t", "absent"]}`)
	route := "POST /v0/events?name=t&allow_no_table=true&token=" + token
	anonymous.expect(202, route, `{}`)
	anonymous.expect(403, "POST /v0/events?name=absent&token="+token, `{}`)
	guest.expect(409, "POST token?name=mine", `{"write": ["t"]}`)
	guest.has("GET tokens", "", "tokens.#.[name,secret]", `[["mine"]]`)
	guest.expect(404, "DELETE token?name=foreign&confirm=foreign", "")

	admin.expect(200, "DELETE acl", guestACL("write", "t"))
	anonymous.expect(403, route, `{}`)
	admin.expect(200, "POST acl", guestACL("write", "t"))
	anonymous.expect(202, route, `{}`)

	admin.expect(200, "DELETE user?name=guest&confirm=guest", "")
	admin.expect(200, "POST user?name=guest", `{"password": "`+password+`"}`)
	require.Contains(t, anonymous.expect(401, route, `{}`), "was deleted")
}

func TestHTTP_ATokenWorksWithoutLoginsUntilItExpiresOrIsRevoked(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	proxied := []string{"Host", "events.example", "X-Forwarded-For", "192.0.2.1"}
	route := "POST /v0/events?name=t&wait=true&token="
	c.expect(403, route, `{"n": 1}`, proxied...)
	token := c.token("lasting", `{"write": ["t"]}`)
	c.expect(200, route+token, `{"n": 1}`, proxied...)
	c.expect(200, "DELETE token?name=lasting&confirm=lasting", "")
	c.expect(401, route+token, `{"n": 2}`)
	c.expect(200, route+"p.a-token-of-another-service", `{"n": 3}`)
	c.has(sqlRoute("select n from t"), "", "data.#.n", "[1,3]")

	brief := c.token("brief", `{"read": ["t"], "lifetime_ms": 1}`)
	require.Eventually(t, func() bool {
		code, _ := c.send(sqlRoute("select n from t")+"&token="+brief, "")
		return code == 401
	}, patience, time.Millisecond)
	c.has("GET tokens", "", "tokens.#.invalid", `["the token has expired"]`)
}

func TestHTTP_PagesOfOtherOriginsNeitherWriteNorRead(t *testing.T) {
	t.Parallel()
	const listed = "https://shop.example"
	c := openConsole(t, func(c *node.Config) { c.HTTPOrigins = []string{listed} })
	for _, route := range append(dataRoutes(t), "OPTIONS /v0/events") {
		for _, headers := range [][]string{
			{"Origin", "https://other.example"}, {"Origin", "null"}, {"Sec-Fetch-Site", "same-site"}, {"Sec-Fetch-Site", "cross-site"}, {"Host", "rebound.example"},
		} {
			c.expect(403, route, `{"n": 1}`, headers...)
		}
	}
	c.has("GET topics", "", "topics", "[]")
	for route, want := range map[string]struct {
		status      int
		credentials string
	}{
		"OPTIONS /v0/events?name=t": {204, "true"}, "POST /v0/events?name=t": {202, "true"}, "OPTIONS /v1/traces": {204, "true"},
		"OPTIONS /v0/sql": {204, ""}, "POST /v0/sql": {400, ""}, "OPTIONS /v0/tables/t/rows": {204, ""},
	} {
		method, path, _ := strings.Cut(route, " ")
		request, err := http.NewRequest(method, "http://"+c.node.Addrs().HTTP.String()+path, strings.NewReader(`{"n": 1}`))
		require.NoError(t, err)
		request.Header = http.Header{"Origin": {listed}, "Sec-Fetch-Site": {"cross-site"}}
		response, err := withoutKeepAlive.Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, want.status, response.StatusCode, route)
		require.Equal(t, listed, response.Header.Get("Access-Control-Allow-Origin"))
		require.Equal(t, want.credentials, response.Header.Get("Access-Control-Allow-Credentials"), route)
	}
	c.expect(403, "POST topic?name=u", `{}`, "Origin", listed)
}

func TestHTTP_ARepeatedDeliveryOfAWebhookIsOneRow(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	token := c.token("hook", `{"write": ["pushes"], "webhook": "github", "signing_secrets": ["old", "new"]}`)
	deliver := func(want int, secret, id, body string) {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(body))
		c.expect(want, "POST /v0/webhooks?wait=true&token="+token, body, "Content-Type", "application/x-www-form-urlencoded",
			"X-Hub-Signature-256", fmt.Sprintf("sha256=%x", mac.Sum(nil)), "X-GitHub-Delivery", id, "X-GitHub-Event", "push")
	}
	deliver(403, "wrong", "a", `{"n": 0}`)
	c.expect(403, "POST /v0/events?name=pushes&token="+token, `{"n": 0}`)
	deliver(400, "old", "", `{"n": 0}`)
	deliver(400, "old", "a", `[{"n": 0}, {"n": 0}]`)
	c.has("GET topics", "", "topics", "[]")
	c.expect(200, "POST /v1/logs", `{"resourceLogs": [{"scopeLogs": [{"logRecords": [{}]}]}]}`)
	own := token
	token = c.token("misplaced", `{"write": ["otel_logs"], "webhook": "github", "signing_secrets": ["old"]}`)
	deliver(409, "old", "a", `{"n": 0}`)
	token = own
	deliver(200, "old", "a", `{"n": 1}`)
	deliver(200, "new", "a", `{"n": 1}`)
	deliver(200, "new", "b", `payload=%7B%22n%22%3A2%7D`)
	c.has(sqlRoute("select * from pushes"), "", "data.#.[_key,n,_headers.0.value]", `[["a",1,"push"],["b",2,"push"]]`)
}

func TestHTTP_ARepeatedDeliveryIsOneRowInATableWithoutAKeyToo(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{"partitions": 3}`)
	c.expect(200, "POST ingestion?name=t", `{"topic": "t", "table": "t"}`)
	created := c.expect(200, "POST token?name=hook", `{"write": ["t"], "webhook": "standard", "signing_secrets": ["whsec_a2V5"]}`)
	require.Contains(t, gjson.Get(created, "warning").Str, "--primary-key _key")
	for _, delivery := range [][2]string{{"svix", "a"}, {"svix", "a"}, {"webhook", "a"}, {"svix", "b"}} {
		prefix, id, now := delivery[0], delivery[1], fmt.Sprint(time.Now().Unix())
		mac := hmac.New(sha256.New, []byte("key"))
		mac.Write([]byte(id + "." + now + `.{"n": 1}`))
		c.expect(200, "POST /v0/webhooks?wait=true&token="+gjson.Get(created, "secret").Str, `{"n": 1}`,
			prefix+"-id", id, prefix+"-timestamp", now, prefix+"-signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	c.has(sqlRoute("select n from t"), "", "rows", "2")
}

func TestHTTP_ATokenShowsItsLastUseAndRefusalsAlsoAfterARestart(t *testing.T) {
	t.Parallel()
	m := nodetest.New(t)
	c := caller{t: t, node: m.Start()}
	c.expect(200, "POST topic?name=t", `{}`)
	token := c.token("page", `{"write": ["t"]}`)
	c.has("GET tokens", "", "tokens.0.[last_used_ms,refusals]", "[]")
	before := time.Now().UnixMilli()
	c.expect(403, "POST /v0/events?name=t&allow_no_table=true&token="+token, `{}`, "Origin", "https://other.example")
	for range 2 {
		c.expect(403, "POST /v0/events?name=other", `{}`, "Authorization", "Bearer "+token)
	}
	c.expect(202, "POST /v0/events?name=t&allow_no_table=true&token="+token, `{}`)
	listed := c.expect(200, "GET tokens", "")
	require.GreaterOrEqual(t, gjson.Get(listed, "tokens.0.last_used_ms").Int(), before)
	reasons := gjson.Get(listed, "tokens.0.refusals.#.reason").Array()
	require.Len(t, reasons, 2)
	require.Contains(t, reasons[0].Str, "other")
	require.Contains(t, reasons[1].Str, "http-origins")

	m.Stop()
	c.node = m.Start()
	require.Equal(t, listed, c.expect(200, "GET tokens", ""))
	c.expect(200, "DELETE token?name=page&confirm=page", "")
	c.token("page", `{"write": ["t"]}`)
	c.has("GET tokens", "", "tokens.0.[last_used_ms,refusals]", "[]")
}

func TestAccess_FlightGivesATokenNoMoreThanItsTables(t *testing.T) {
	t.Parallel()
	s := newAccessRig(t, nodetest.New(t))
	conn := s.flight(0)
	create := func(body string) string {
		answer, err := call(s.as("admin"), conn, "DoAction", &flight.Action{Type: flightrpc.ActionCreateToken, Body: []byte(body)})
		require.NoError(t, err)
		return gjson.Get(answer[strings.Index(answer, `{"name"`):], "secret").Str
	}
	client := flight.NewClientFromConn(conn, nil)
	_, err := client.AuthenticateBasicToken(s.ctx, "admin", create(`{"name": "w", "write": ["default.secret"]}`))
	require.ErrorContains(t, err, "only for HTTP")

	exchanged, err := client.AuthenticateBasicToken(s.ctx, "admin", create(`{"name": "r", "read": ["secret"]}`))
	require.NoError(t, err)
	scan := ticket("scan", fmt.Sprintf(`{"table":%d}`, s.table.ID))
	_, err = call(exchanged, conn, "DoGet", scan)
	require.NoError(t, err)
	require.Equal(t, codes.PermissionDenied, status.Code(put(exchanged, conn)))
	for action, body := range map[string]string{
		flightrpc.ActionDescribeTable: `{"name": "keyed"}`, flightrpc.ActionDropTable: `{"name": "secret"}`, flightrpc.ActionInitWriter: `{}`,
		flightrpc.ActionCreateToken: `{"name": "more", "read": ["secret"]}`,
	} {
		_, err := call(exchanged, conn, "DoAction", &flight.Action{Type: action, Body: []byte(body)})
		require.Equal(t, codes.PermissionDenied, status.Code(err), action)
	}
	_, err = call(s.as("admin"), conn, "DoAction", &flight.Action{Type: flightrpc.ActionRevokeToken, Body: []byte(`{"name": "r"}`)})
	require.NoError(t, err)
	_, err = call(exchanged, conn, "DoGet", scan)
	require.Equal(t, codes.Unauthenticated, status.Code(err))
}
