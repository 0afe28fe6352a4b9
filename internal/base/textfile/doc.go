// Package textfile reads text files as editors, shells and spreadsheets save them: in UTF-8 or
// UTF-16, with or without a byte order mark, and with any line ends.
//
// It never guesses an 8-bit encoding and never replaces a character. A file that is not Unicode
// gets an [EncodingError]. No error quotes the file, because the file may hold a password.
package textfile
