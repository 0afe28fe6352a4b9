// Package metrics lets the parts of a node write their metrics for Prometheus.
//
// A part gets a [Scrape] for each request, and writes the values of that moment. It keeps no series between two scrapes, so a figure that
// has become unknown is absent instead of stale. The package knows no metric by name.
package metrics
