// Package deploy tests the Helm chart in deploy/helm/millrace. `make helm-test` runs it. It is a module of its
// own, because the libraries of Helm and Kubernetes take minutes to compile.
//
// One half of the tests lints and renders the chart, and decodes each object strictly into its API type.
//
// The other half runs the rendered objects. A small stand-in for Kubernetes gives each pod a network namespace
// with a new address, a root directory with nothing but the binary and its volumes, the pod's user, and a
// name service that lags behind. It runs the probes and the preStop hook, and updates a StatefulSet in the order
// of the real controller. It does not schedule, admit or enforce policies. These tests need Linux and root;
// -short leaves them out. The tests in test/kube take longer, and use a real Kubernetes.
package deploy
