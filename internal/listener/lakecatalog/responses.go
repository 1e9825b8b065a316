package lakecatalog

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
)

var exceptions = map[int]string{
	http.StatusUnauthorized:       "NotAuthorizedException",
	http.StatusForbidden:          "ForbiddenException",
	http.StatusNotFound:           "NotFoundException",
	http.StatusServiceUnavailable: "ServiceUnavailableException",
}

// WriteError answers with the error object of the REST specification.
func WriteError(w http.ResponseWriter, status int, message string) {
	writeException(w, status, cmp.Or(exceptions[status], "BadRequestException"), message)
}

func writeException(w http.ResponseWriter, status int, exception, message string) {
	writeJSON(w, status, object{"error": object{"message": message, "type": exception, "code": status}})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client has gone
}

// engineDefaults returns the client properties that locate an S3 store. An engine's own settings override them.
func engineDefaults(storeURL string) map[string]string {
	defaults := map[string]string{}
	u, err := url.Parse(storeURL)
	if err != nil || u.Scheme != "s3" {
		return defaults
	}
	query := u.Query()
	if query.Has("region") {
		defaults["client.region"] = query.Get("region")
	}
	endpoint, err := url.Parse(query.Get("endpoint"))
	if err == nil && endpoint.Host != "" {
		endpoint.User = nil
		defaults["s3.endpoint"] = endpoint.String()
		defaults["s3.path-style-access"] = cmp.Or(query.Get("use_path_style"), "true")
	}
	return defaults
}
