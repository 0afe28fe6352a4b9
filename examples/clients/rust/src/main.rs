//! A producer and a worker with the redis crate that outlast the loss of a node.
//! docs/how-to/applications.md explains the program.

use redis::streams::{StreamAutoClaimOptions, StreamAutoClaimReply, StreamReadOptions, StreamReadReply};
use redis::{Client, Cmd, Connection, FromRedisValue, RedisResult};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, error::Error, thread};

const GROUP: &str = "workers";
const CLAIM_AFTER_MS: usize = 5000; // must be longer than the work on one batch
const PATIENCE: Duration = Duration::from_secs(60); // shorter than the 100 s for which a stream knows an IDMP token
/// The errors that say "not done", and INDOUBT, which says "unknown".
const PASSING: [&str; 5] = ["CLUSTERDOWN", "TRYAGAIN", "OVERLOADED", "NOSPACE", "INDOUBT"];

struct Queue {
    nodes: Vec<Client>, // the first is in use
    conn: Option<Connection>,
    stream: String,
    stopping: Arc<AtomicBool>,
}

impl Queue {
    fn connect(&self) -> RedisResult<Connection> {
        let mut conn = self.nodes[0].get_connection_with_timeout(Duration::from_secs(2))?;
        conn.set_read_timeout(Some(Duration::from_secs(20)))?;
        if let Ok(password) = env::var("REDISCLI_AUTH") {
            redis::cmd("AUTH").arg(password).exec(&mut conn)?;
        }
        Ok(conn)
    }

    /// Sends a command once. After an error it drops the connection.
    fn attempt<T: FromRedisValue>(&mut self, cmd: &Cmd) -> RedisResult<T> {
        let mut conn = self.conn.take().map_or_else(|| self.connect(), Ok)?;
        let reply = cmd.query(&mut conn)?;
        self.conn = Some(conn);
        Ok(reply)
    }

    /// Sends a command to one node after the other until one answers it.
    /// The command must be harmless if it is done twice.
    fn repeat<T: FromRedisValue>(&mut self, cmd: &Cmd) -> RedisResult<T> {
        let start = Instant::now();
        loop {
            match self.attempt(cmd) {
                Err(e) if start.elapsed() < PATIENCE && e.code().map_or(e.is_io_error(), |c| PASSING.contains(&c)) => {
                    eprintln!("repeating after: {e}");
                    self.nodes.rotate_left(1);
                    thread::sleep(Duration::from_millis(200));
                }
                result => return result,
            }
        }
    }

    /// Adds the jobs 1 to count. With IDMP, the server adds a repeated job only once.
    fn produce(&mut self, count: u64) -> RedisResult<()> {
        let (producer, mut n) = (uuid::Uuid::new_v4().to_string(), 0);
        while n < count && !self.stopping.load(Ordering::Relaxed) {
            n += 1;
            let mut add = redis::cmd("XADD");
            add.arg(&self.stream).arg("IDMP").arg(&producer).arg(n).arg("*").arg("job").arg(n);
            self.repeat::<String>(&add)?;
        }
        println!("produced {n}");
        Ok(())
    }

    /// Takes abandoned jobs and new ones in turn. After a signal it finishes the jobs that it holds.
    fn work(&mut self, name: &str) -> RedisResult<()> {
        match self.repeat::<()>(&Cmd::xgroup_create_mkstream(&self.stream, GROUP, "0")) {
            Err(e) if e.code() != Some("BUSYGROUP") => return Err(e),
            _ => {}
        }
        let options = StreamReadOptions::default().group(GROUP, name).count(16).block(1000);
        let read = Cmd::xread_options(&[&self.stream], &[">"], &options);
        let mut cursor = String::from("0-0");
        while !self.stopping.load(Ordering::Relaxed) {
            let batch = StreamAutoClaimOptions::default().count(16);
            let claim = Cmd::xautoclaim_options(&self.stream, GROUP, name, CLAIM_AFTER_MS, &cursor, batch);
            let old: StreamAutoClaimReply = self.repeat(&claim)?;
            cursor = old.next_stream_id;
            let new: Option<StreamReadReply> = self.repeat(&read)?;
            for job in old.claimed.into_iter().chain(new.into_iter().flat_map(|r| r.keys).flat_map(|k| k.ids)) {
                // The work comes before XACK, so that a crash loses no job.
                println!("job {}", job.get::<String>("job").unwrap_or_default());
                self.repeat::<i64>(&Cmd::xack(&self.stream, GROUP, &[&job.id]))?;
            }
        }
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    const USAGE: &str = "usage: jobs HOST:PORT,... STREAM produce COUNT | work NAME";
    let args: Vec<String> = env::args().skip(1).collect();
    let [addrs, stream, mode, argument] = &args[..] else { return Err(USAGE.into()) };
    let nodes = addrs.split(',').map(|addr| Client::open(format!("redis://{addr}"))).collect::<Result<_, _>>()?;
    let mut queue = Queue { nodes, conn: None, stream: stream.clone(), stopping: Arc::default() };
    for signal in [SIGTERM, SIGINT] {
        signal_hook::flag::register(signal, Arc::clone(&queue.stopping))?;
    }
    match mode.as_str() {
        "produce" => Ok(queue.produce(argument.parse()?)?),
        "work" => Ok(queue.work(argument)?),
        _ => Err(USAGE.into()),
    }
}
