# A producer or a consumer with Perl's Redis. outage_clients_test.go describes the arguments and the output.
use strict;
use warnings;
use Redis;
use Time::HiRes qw(sleep);

$| = 1;
my ($PAUSE, $BLOCK) = (0.2, 10_000);    # s, ms
my (undef, $options, $role, $key, @addrs) = @ARGV;
my $password = $ENV{REDISCLI_AUTH};
my %setting  = $options eq 'tuned' ? (reconnect => 60) : ();
my $client   = Redis->new(sentinels => \@addrs, service => 'mymaster', sentinels_password => $password, password => $password, %setting);

sub produce {
    my ($n) = @_;
    $client->xadd($key, '*', 'v', $n);
    print "$n\n";
    sleep $PAUSE;
}

sub consume {
    my $streams = $client->xreadgroup('GROUP', 'workers', 'worker', 'BLOCK', $BLOCK, 'STREAMS', $key, '>') or return;
    for my $entry (@{ $streams->[0][1] }) {
        print "$entry->[1][1]\n";
        $client->xack($key, 'workers', $entry->[0]);
    }
}

my $step = $role eq 'produce' ? \&produce : \&consume;
for (my $n = 0; ; $n++) {
    next if eval { $step->($n); 1 };
    print 'error: ', (split /\n/, $@)[0], "\n";
    sleep $PAUSE;
}
