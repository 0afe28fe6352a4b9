// Package zones gives stored schedules the newer rules of their time zones.
//
// A replica must not read the zone files of its machine, so a schedule stores the offsets of its zone. A [Corrector] searches the shards that
// its node leads for schedules with older rules, and sends the new offsets through the log. It leaves a schedule alone if the node lacks its zone.
package zones
