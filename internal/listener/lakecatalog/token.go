package lakecatalog

import (
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const (
	tokenPath    = Path + "/v1/oauth/tokens"
	maxFormBytes = 64 << 10
)

// Credentials returns the client id and secret in the form of a token request as a Basic Authorization header, or "".
func Credentials(w http.ResponseWriter, r *http.Request) string {
	if r.Method != http.MethodPost || r.URL.Path != tokenPath {
		return ""
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	secret := r.PostFormValue("client_secret")
	if secret == "" {
		return ""
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(r.PostFormValue("client_id")+":"+secret))
}

// issueToken answers OAuth's client credentials grant, in which the client is a user with a password. The caller is already
// authenticated. It states no lifetime: Java clients would renew by a token exchange, which a stolen token must not be able to.
func (c catalog) issueToken(w http.ResponseWriter, r *http.Request) {
	if r.PostFormValue("grant_type") != "client_credentials" {
		writeJSON(w, http.StatusBadRequest, object{"error": "unsupported_grant_type", "error_description": "use client_credentials"})
		return
	}
	header, err := c.o.Exchange(auth.FromContext(r.Context()), r.Header.Get("Authorization"))
	if err != nil {
		writeJSON(w, http.StatusBadRequest, object{"error": "invalid_client", "error_description": err.Error()})
		return
	}
	_, token, _ := strings.Cut(header, " ")
	writeJSON(w, http.StatusOK, object{
		"access_token": token, "token_type": "bearer", "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
	})
}
