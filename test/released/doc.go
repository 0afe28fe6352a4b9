// Package released guards the names on which a program for the last release, 1.2.0, may rely; see docs/reference/compatibility.md.
// manual_test.go uses the Go packages as that release's manual does. names.txt lists its flags, routes, JSON fields and metrics,
// and the tests of the command line and of the node compare that list with today's product.
//
// A name in the list has one of these forms, which begin with its kind:
//
//	flag COMMAND --NAME|-LETTER value|switch
//	route METHOD PATH
//	json OUTPUT .PATH TYPE
//	metric NAME TYPE LABEL…
//
// Many commands share their flags, so a line with a colon stands for each of its owners with each of its members. This one holds four names:
//
//	flag acl list, node list: --addr value, --tls switch
//
// A name leaves the list only together with a step in the changelog.
package released
