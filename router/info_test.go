package router

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// redisInfo are the fields of INFO that redis-server 7.0.15 has in each section, in its
// order, but for those in unknownInfo.
var redisInfo = map[string]string{
	"server": `
		redis_version redis_git_sha1 redis_git_dirty redis_build_id redis_mode os arch_bits monotonic_clock
		multiplexing_api atomicvar_api process_id process_supervised run_id tcp_port server_time_usec
		uptime_in_seconds uptime_in_days executable config_file io_threads_active`,
	"clients": `
		connected_clients cluster_connections maxclients client_recent_max_input_buffer
		client_recent_max_output_buffer blocked_clients tracking_clients clients_in_timeout_table`,
	"memory": `
		used_memory used_memory_human used_memory_rss used_memory_rss_human used_memory_peak
		used_memory_peak_human used_memory_peak_perc used_memory_lua used_memory_vm_eval
		used_memory_scripts_eval number_of_cached_scripts number_of_functions number_of_libraries
		used_memory_vm_functions used_memory_vm_total used_memory_functions used_memory_scripts maxmemory
		maxmemory_human maxmemory_policy mem_fragmentation_ratio mem_not_counted_for_evict mem_replication_backlog
		mem_total_replication_buffers mem_clients_slaves mem_clients_normal mem_cluster_links mem_aof_buffer
		mem_allocator active_defrag_running lazyfree_pending_objects lazyfreed_objects`,
	"persistence": `
		loading async_loading current_cow_peak current_cow_size current_cow_size_age current_fork_perc
		current_save_keys_processed current_save_keys_total rdb_changes_since_last_save
		rdb_bgsave_in_progress rdb_last_save_time rdb_last_bgsave_status rdb_last_bgsave_time_sec
		rdb_current_bgsave_time_sec rdb_saves rdb_last_cow_size rdb_last_load_keys_expired
		rdb_last_load_keys_loaded aof_enabled aof_rewrite_in_progress aof_rewrite_scheduled
		aof_last_rewrite_time_sec aof_current_rewrite_time_sec aof_last_bgrewrite_status aof_rewrites
		aof_rewrites_consecutive_failures aof_last_write_status aof_last_cow_size module_fork_in_progress
		module_fork_last_cow_size`,
	"stats": `
		total_connections_received total_commands_processed instantaneous_ops_per_sec total_net_input_bytes
		total_net_output_bytes total_net_repl_input_bytes total_net_repl_output_bytes
		instantaneous_input_kbps instantaneous_output_kbps instantaneous_input_repl_kbps
		instantaneous_output_repl_kbps rejected_connections sync_full sync_partial_ok sync_partial_err
		evicted_keys evicted_clients total_eviction_exceeded_time current_eviction_exceeded_time
		pubsub_channels pubsub_patterns pubsubshard_channels latest_fork_usec total_forks
		migrate_cached_sockets slave_expires_tracked_keys active_defrag_hits active_defrag_misses
		active_defrag_key_hits active_defrag_key_misses total_active_defrag_time current_active_defrag_time
		tracking_total_keys tracking_total_items tracking_total_prefixes unexpected_error_replies
		total_error_replies dump_payload_sanitizations total_reads_processed total_writes_processed
		io_threaded_reads_processed io_threaded_writes_processed`,
	"replication": `
		role connected_slaves master_failover_state master_replid master_replid2 master_repl_offset
		second_repl_offset repl_backlog_active repl_backlog_size repl_backlog_first_byte_offset
		repl_backlog_histlen`,
	"cpu": `
		used_cpu_sys used_cpu_user used_cpu_sys_children used_cpu_user_children`,
	"cluster": `
		cluster_enabled`,
}

// unknownInfo are fields of Redis that would be wrong here with any value: things
// that are not counted, and the insides of Redis's allocator and event loop.
var unknownInfo = strings.Fields(`
	gcc_version hz configured_hz lru_clock used_memory_overhead used_memory_startup used_memory_dataset
	used_memory_dataset_perc allocator_allocated allocator_active allocator_resident total_system_memory
	mem_fragmentation_bytes expired_keys expired_stale_perc keyspace_hits keyspace_misses`)

// INFO has the fields that exporters and clients look for, in Redis's order, and none twice.
func TestInfoFields(t *testing.T) { onFakeClock(t, testInfoFields) }

func testInfoFields(t *testing.T) {
	g := newRig(t, 1, nil)
	g.dial().want("PING", "+PONG")
	seen := make(map[string]bool)
	for i := range infoSections {
		section := infoSections[i].name
		var have []string
		for _, f := range g.r.infoFields(&infoSections[i]) {
			if seen[f.Name] || slices.Contains(unknownInfo, f.Name) {
				t.Errorf("section %s has %s, which came before or is in unknownInfo", section, f.Name)
			}
			seen[f.Name] = true
			have = append(have, f.Name)
		}
		at := -1
		for name := range strings.FieldsSeq(redisInfo[section]) {
			i := slices.Index(have, name)
			if i <= at {
				t.Errorf("section %s has %s at %d (-1: nowhere), want it after %d", section, name, i, at)
			}
			at = max(at, i)
		}
	}
}

// The peak covers every measurement of the memory, of any caller.
func TestInfoPeak(t *testing.T) { onFakeClock(t, testInfoPeak) }

func testInfoPeak(t *testing.T) {
	used := "2048"
	g := newRig(t, 1, func(c *Config) {
		c.Info = func(string) []InfoField { return []InfoField{{"used_memory", used}} }
	})
	c := g.dial()
	for _, tc := range []struct{ used, want string }{
		{"2048", `used_memory_peak:2048\r\nused_memory_peak_human:2.00K\r\nused_memory_peak_perc:100.00%\r\n`},
		{"512", `used_memory_peak:2048\r\nused_memory_peak_human:2.00K\r\nused_memory_peak_perc:25.00%\r\n`},
		{"4096", `used_memory_peak:4096\r\nused_memory_peak_human:4.00K\r\nused_memory_peak_perc:100.00%\r\n`},
	} {
		used = tc.used
		if got := c.do("INFO memory"); !strings.Contains(got, tc.want) {
			t.Errorf("with %s used: %s", tc.used, got)
		}
	}
}

// TestInfoCountsOwnWrites has a node that applies a write only when INFO waits for it. A connection without writes does not wait.
func TestInfoCountsOwnWrites(t *testing.T) { onFakeClock(t, testInfoCountsOwnWrites) }

func testInfoCountsOwnWrites(t *testing.T) {
	var applied atomic.Int64
	g := newRig(t, 2, func(c *Config) {
		c.CatchUp = func(context.Context, uint32) { applied.Add(1) }
		c.Info = func(section string) []InfoField {
			return []InfoField{{Name: "rdb_changes_since_last_save", Value: fmt.Sprint(applied.Load())}}
		}
	})
	c := g.dial()
	for _, want := range []string{"last_save:0", "last_save:1"} {
		if got := c.do("INFO persistence"); !strings.Contains(got, want) {
			t.Errorf("INFO lacks %s: %s", want, got)
		}
		c.want("SET k v", "+OK")
	}
}
