package locality

// Leaders is the setting leader-locality. placement.Settings embeds it. It has no exported field or method,
// so that other packages of this module can read the setting without a name that a release would have to keep.
type Leaders struct{ places string }

func (l Leaders) leaderPlaces() string { return l.places }

// ForLeaders returns the setting that keeps leaders within places. With "", they may be anywhere.
func ForLeaders(places string) Leaders { return Leaders{places} }

// OfLeaders returns the places of a Leaders, or of the settings that embed one.
func OfLeaders(settings interface{ leaderPlaces() string }) string { return settings.leaderPlaces() }
