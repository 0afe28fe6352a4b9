// Package textfile reads text files as editors, shells and spreadsheets save them: in UTF-8 with or
// without a byte order mark, in UTF-16 with one, and with any line ends.
//
// It never guesses an encoding and never replaces a character: any other file gets an [EncodingError].
// No error quotes the file, because the file may hold a password.
package textfile
