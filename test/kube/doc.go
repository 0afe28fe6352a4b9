// Package kube tests the Helm chart in a real Kubernetes, with the helm and kubectl commands of
// docs/how-to/kubernetes.md. `make kube-test` runs it. It needs root on a Debian with cgroup v1.
//
//   - build.sh builds Kubernetes and the images.
//   - isolate.sh runs the tests in namespaces and cgroups of their own. No route leads out, all files but the logs are in
//     memory, and the kernel ends every process when the tests end.
//   - TestMain starts the control plane and CoreDNS there, and each machine with machine.sh.
//
// The logs of Kubernetes stay in bin/kube/logs. The addresses are:
//
//	10.200.0.1      the tests, the control plane and DNS; it routes between the machines
//	10.200.1.N      machine N
//	10.201.N.0/24   the pods of machine N
//	10.202.0.0/24   Services, which the tests reach through machine 1
package kube
