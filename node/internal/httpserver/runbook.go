package httpserver

import (
	"fmt"
	"html"
	"net/http"

	"millrace/admin"
)

const runbookHead = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Runbook · Millrace</title>
<style>
:root { color-scheme: light dark; }
body { font: 1rem/1.5 system-ui, sans-serif; max-width: 46rem; margin: auto; padding: 1rem; }
section { padding: .1rem 1rem; border-left: 4px solid transparent; }
section:target { border-color: currentColor; }
</style>
<h1>Runbook</h1>
`

// serveRunbook answers with the meaning and the remedy of each kind of problem, whose code is its anchor. Alerts link to it.
// The page is open to everybody, because it says nothing about the cluster.
func serveRunbook(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
	fmt.Fprint(w, runbookHead)
	for _, k := range admin.Kinds {
		fmt.Fprintf(w, "<section id=\"%s\"><h2>%[1]s</h2>\n<p>%s</p>\n<p><b>Severity:</b> %s</p>\n<p><b>Remedy:</b> %s.</p></section>\n",
			k.Code, html.EscapeString(k.Meaning), k.Severity, html.EscapeString(k.Remedy))
	}
}
