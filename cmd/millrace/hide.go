package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"unsafe"
)

// hidePasswords overwrites the passwords in the arguments that ps shows to all users of the machine. os.Args keeps them.
//
// On Unix, the strings of os.Args are the very bytes that the kernel shows. So this must run before anything else keeps one of them.
func hidePasswords() {
	for i, hidden := range withoutPasswords(os.Args) {
		shown := os.Args[i]
		if hidden == shown {
			continue
		}
		os.Args[i] = strings.Clone(shown)
		copy(unsafe.Slice(unsafe.StringData(shown), len(shown)), hidden)
	}
}

// withoutPasswords returns args with a star for each byte of a password.
func withoutPasswords(args []string) []string {
	hidden := slices.Clone(args)
	hasRules := slices.Contains(args, "acl")
	for i := 1; i < len(args); i++ {
		arg := args[i]
		name, _, hasValue := strings.Cut(arg, "=")
		isPasswordRule := strings.HasPrefix(arg, ">") || strings.HasPrefix(arg, "<")
		switch {
		case namesPassword(args[i-1]):
			hidden[i] = starred(arg, 0, len(arg))
		case hasValue && namesPassword(name):
			hidden[i] = starred(arg, len(name)+1, len(arg))
		case hasRules && isPasswordRule:
			hidden[i] = starred(arg, 1, len(arg))
		default:
			for _, at := range passwordInURL.FindAllStringSubmatchIndex(arg, -1) {
				hidden[i] = starred(hidden[i], at[2], at[3])
			}
		}
	}
	return hidden
}

var passwordInURL = regexp.MustCompile(`://[^:/]*:([^/]*)@`)

// namesPassword reports whether a word is a flag, or a parameter of config set, whose value is a password.
func namesPassword(word string) bool {
	return word == "--requirepass" || word == "--password" || strings.EqualFold(word, "requirepass")
}

func starred(s string, from, to int) string { return s[:from] + strings.Repeat("*", to-from) + s[to:] }
