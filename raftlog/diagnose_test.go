package raftlog

import "errors"

// diagnose runs the checks of millrace doctor on the database that a crash has left in o.FS.
func diagnose(o Options) error {
	db, err := OpenReadOnly("log", o)
	if err != nil {
		return err
	}
	problems := []error{db.Verify()}
	_, err = db.Check(func(_ uint32, text string) { problems = append(problems, errors.New(text)) }, nil)
	return errors.Join(append(problems, err, db.Close())...)
}
