package lakecatalog

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/lake/lakeaws"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Vendor issues credentials that can read the objects below one URI, and nothing else.
type Vendor interface {
	ReadOnly(ctx context.Context, root, principal string) (lakeaws.Credentials, error)
}

// delegates reports whether the answer to a load is to have credentials.
func (c catalog) delegates(r *http.Request) bool {
	return c.o.Vendor != nil && slices.Contains(headerList(r, "X-Iceberg-Access-Delegation"), "vended-credentials")
}

// addCredentials gives them in both places of a load's answer, since older engines know only config.
func (c catalog) addCredentials(r *http.Request, body object, t lakestate.Table) error {
	config, err := c.credentials(r, t)
	body["config"] = config
	body["storage-credentials"] = storageCredentials(t, config)
	return err
}

// loadCredentials renews the credentials of a query that outlasts them.
func (c catalog) loadCredentials(r *http.Request) (any, error) {
	name, err := authorizedName(r, auth.Read)
	if err != nil {
		return nil, err
	}
	t, err := c.o.Tables.Find(name)
	if err != nil {
		return nil, err
	}
	config, err := c.credentials(r, t)
	return object{"storage-credentials": storageCredentials(t, config)}, err
}

func storageCredentials(t lakestate.Table, config map[string]string) []object {
	return []object{{"prefix": t.Root, "config": config}}
}

// credentials returns the client properties with which the caller reads a table's files.
func (c catalog) credentials(r *http.Request, t lakestate.Table) (map[string]string, error) {
	ctx := r.Context()
	var principal string
	if session := auth.FromContext(ctx); session != nil {
		principal = session.Principal
	}
	issued, err := c.o.Vendor.ReadOnly(ctx, t.Root, principal)
	if err != nil {
		return nil, fmt.Errorf("getting credentials for %s: %w", t.Name, err)
	}
	database, table := protocol.SplitName(t.Name)
	// DuckDB takes the endpoint only from here, and would otherwise ask AWS. ClickHouse finds no file unless it ends with a slash.
	config := engineDefaults(c.o.StoreURL)
	if endpoint := config["s3.endpoint"]; endpoint != "" {
		config["s3.endpoint"] = strings.TrimSuffix(endpoint, "/") + "/"
	}
	config["client.region"] = issued.Region
	config["s3.region"] = issued.Region
	config["s3.access-key-id"] = issued.AccessKeyID
	config["s3.secret-access-key"] = issued.SecretAccessKey
	config["s3.session-token"] = issued.SessionToken
	config["s3.session-token-expires-at-ms"] = strconv.FormatInt(issued.Expires.UnixMilli(), 10)
	if canRenew(r) {
		config["client.refresh-credentials-endpoint"] = "v1/namespaces/" + url.PathEscape(database) + "/tables/" + url.PathEscape(table) + "/credentials"
	}
	return config, nil
}

// canRenew reports whether a client can use the endpoint that renews credentials. Given one, Iceberg's Java client ignores the
// credentials of the load and asks there at once. Version 1.7 cannot resolve a relative endpoint, and 1.8 does not repeat the
// catalog's login.
func canRenew(r *http.Request) bool {
	var major, minor int
	if _, err := fmt.Sscanf(r.Header.Get("X-Client-Version"), "Apache Iceberg %d.%d", &major, &minor); err != nil {
		return true
	}
	return major > 1 || minor >= 9 || (minor == 8 && r.Header.Get("Authorization") == "")
}
