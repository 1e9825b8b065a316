// Package web holds the console's page. It is plain ES modules with JSDoc types, so there is no build step; tsconfig.json is
// for checking those types.
package web

import (
	"embed"
	"net/http"
	"path"
)

//go:embed static
var files embed.FS

// contentTypes does not rely on the machine's registry, which can call JavaScript plain text.
var contentTypes = map[string]string{".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}

// Register adds the page at / and its files under /static/.
func Register(mux *http.ServeMux) {
	serve := func(w http.ResponseWriter, r *http.Request) {
		name := r.URL.Path[1:]
		if name == "" {
			name = "static/index.html"
		}
		content, err := files.ReadFile(name)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", contentTypes[path.Ext(name)]+"; charset=utf-8")
		_, _ = w.Write(content) // the browser is gone
	}
	mux.HandleFunc("GET /{$}", serve)
	mux.HandleFunc("GET /static/", serve)
}
