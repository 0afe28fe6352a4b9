package level

// Seven is the level after release 1.2. A check names one of the rules below instead.
const Seven = 7
