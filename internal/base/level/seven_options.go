package level

// FilterFailuresStay keeps an entry on which the filter of a group fails: it stays pending, or becomes a dead letter.
const FilterFailuresStay = Seven

// RewindsKeepParked lets a group that is moved backwards keep its parked entries, and keeps such a move from skipping entries in a partition.
const RewindsKeepParked = Seven
