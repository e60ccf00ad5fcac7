package clientcmd

// examples holds the examples in the help of commands, by the command's name. They share one setting:
// a shop whose cluster has the members node0, node1 and node2.
var examples = map[string]string{
	"get": `
  keyval get config/db/host

  # Print the value that the key had two hours ago.
  keyval get config/db/host -at 2h

  # Print all keys under config/db/.
  keyval get -prefix config/db/
`,
	"put": `
  keyval put config/db/host db1.example.com

  # Record why a value changed; keyval history shows the message.
  keyval put config/db/pool 40 -m 'more connections for the sale'

  # Store a key that is deleted after 30 seconds.
  keyval put services/cart/host1 10.0.0.7:8080 -ttl 30s

  # Write only if the key is unchanged since you read it at revision 12.
  keyval put config/db/pool 50 -if-revision 12
`,
	"del": `
  keyval del config/db/host

  # Delete all keys under sessions/.
  keyval del -prefix sessions/
`,
	"list": `
  keyval list config/

  # Count the keys under sessions/.
  keyval list sessions/ -count

  # List the configuration as it was yesterday evening.
  keyval list config/ -at 'yesterday 17:00'
`,
	"txn": `
  # Run the transaction above, which was saved as book-seat.json.
  keyval txn book-seat.json
`,
	"watch": `
  keyval watch -prefix config/

  # Wait for the next change of one key, and then exit.
  keyval watch config/db/host -limit 1

  # Resume after revision 120, without missing a change.
  keyval watch -prefix config/ -since r120
`,
	"export": `
  keyval export config/ -file config.jsonl

  # Print a program's settings as variables.
  keyval export shop/ -format env

  # Write a table for a spreadsheet.
  keyval export prices/ -format csv -file prices.csv
`,
	"import": `
  # See what a configuration file would change, and then apply it.
  keyval import shop.yaml -prefix shop/ -dry-run
  keyval import shop.yaml -prefix shop/ -m 'larger pool'

  # See how a file would be read, and then import it.
  keyval import prices.csv -dry-run
  keyval import prices.csv

  # Copy all data of a running etcd into an empty cluster.
  keyval import -from-etcd http://etcd1:2379
`,
	"history": `
  keyval history config/db/pool

  # Show what changed under config/ in the last two hours, with diffs.
  keyval history -prefix config/ -since 2h -p
`,
	"diff": `
  keyval diff -prefix config/ -since 2h

  # Compare two revisions of one key.
  keyval diff config/db/pool -since r120 -until r135
`,
	"revert": `
  keyval revert config/db/pool -to r120

  # Revert revision 76 alone, and keep all later changes.
  keyval revert -change r76 -m 'wrong database'

  # Preview a revert of config/ to its state of 15 minutes ago.
  keyval revert -prefix config/ -to 15m -dry-run

  # Preview the return of a deleted Kubernetes namespace.
  keyval revert -archive s3://backups/prod -namespace shop -to 3d -dry-run
`,
	"purge": `
  # Replace a leaked password, and then remove its earlier versions.
  keyval put config/db/password -file new-password.txt
  keyval purge config/db/password
`,
	"lease grant": `
  # Register a service for as long as keyval lease keep runs.
  lease=$(keyval lease grant 30s) || exit
  keyval put services/cart/host1 10.0.0.7:8080 -lease "$lease"
  keyval lease keep "$lease"
`,
	"lease keep": `
  lease=$(keyval lease grant 30s)
  keyval lease keep "$lease"
`,
	"lease revoke": `
  # Delete a service's keys now, before their lease expires.
  keyval lease revoke "$lease"
`,
	"lease list": `
  keyval lease list

  # Show the keys that one lease keeps alive.
  keyval lease list "$lease"
`,
	"lock": `
  # Run a migration on only one machine at a time.
  keyval lock db-migration ./migrate.sh

  # Skip the job if another machine is running it now.
  keyval lock -wait 0 sync-mirror ./sync.sh

  # To run a daily job only once, claim the day. A lock does not ensure that.
  keyval put -if-absent -ttl 2d report/$(date +%F) $(hostname) && ./report.sh
`,
	"elect": `
  # Run the scheduler on whichever machine is elected.
  keyval elect scheduler host1:8080 -- ./scheduler

  # Print the current leader.
  keyval elect -once scheduler
`,
	"status": `
  # Ask every member of the cluster.
  keyval status -all
`,
	"members": `
  keyval members -endpoints node0:11000
`,
	"members lead": `
  keyval members lead node2
`,
	"members drain": `
  # Keep node1 from leading while its machine is serviced.
  keyval members drain node1
  keyval members undrain node1
`,
	"members remove": `
  keyval members remove node2
`,
	"settings": `
  keyval settings

  # Allow larger values, and remove members that are down for 12 hours.
  keyval settings max_value_bytes=4MiB remove_silent_after_seconds=12h
`,
	"usage": `
  # Find the largest prefix, and then look inside it.
  keyval usage
  keyval usage jobs/
`,
	"quota set": `
  keyval quota set logs/ 512MiB

  # Limit both the size and the number of keys.
  keyval quota set jobs/ 64MiB -keys 10000
`,
	"quota remove": `
  keyval quota remove logs/
`,
	"secure": `
  # Accept both, move the clients to https://, then refuse plain text.
  keyval secure -prepare
  keyval secure
`,
	"bench": `
  # What is the latency at 2,000 writes per second?
  keyval bench -rate 2000

  # Which log store suits this machine's disk?
  keyval bench -log-stores bolt,wal,pebble

  # What do five nodes cost, compared with three?
  keyval bench -nodes 3,5
`,
	"events": `
  # What happened last night?
  keyval events -since 'yesterday 22:00' -until 06:00
`,
	"doctor": `
  keyval doctor

  # Also check this machine and its disk.
  keyval doctor /var/lib/keyval
`,
	"debug": `
  keyval debug outage.tar.gz
`,
	"backup": `
  keyval backup shop.backup

  # Encrypt the backup.
  keyval backup shop.backup -passphrase-file /etc/keyval/passphrase
`,
	"backup verify": `
  keyval backup verify shop.backup
`,
	"backup prune": `
  # Keep today's backup and the six before it.
  keyval backup prune /backups/keyval-20270301.backup -keep 7
`,
	"restore": `
  # See what would change, and then restore.
  keyval restore shop.backup -dry-run
  keyval restore shop.backup

  # Restore a point in time from an archive.
  keyval restore -archive s3://backups/prod -at 'yesterday 17:42'
`,
	"archive run": `
  keyval archive run /mnt/backups/prod -keep 30d

  # Encrypt the archive, and store it in S3.
  keyval archive run s3://backups/prod -recipient age1...
`,
	"archive list": `
  keyval archive list s3://backups/prod
`,
	"archive verify": `
  keyval archive verify s3://backups/prod -identity archive.key
`,
	"archive prune": `
  keyval archive prune s3://backups/prod -before 3d -dry-run
`,
	"archive forget": `
  keyval archive forget s3://backups/prod
`,
	"login": `
  keyval login -user alice https://node0:11000

  # As the first user of a cluster that was started with -secure.
  keyval login -token-file ~/node0/security/root.token https://node0:11000
`,
	"user add": `
  # Add a person, who is asked for a password.
  keyval user add alice -roles shop-writer

  # Add a user for a program, which will use a token.
  keyval user add shop -roles shop-writer -no-password
`,
	"user grant-role": `
  keyval user grant-role alice shop-writer
`,
	"role add": `
  keyval role add shop-writer
  keyval role grant-permission shop-writer readwrite -prefix shop/
`,
	"role grant-permission": `
  # Let the role shop-writer read and write all keys under shop/.
  keyval role grant-permission shop-writer readwrite -prefix shop/

  # Let the role archivist take backups.
  keyval role grant-permission archivist -right archive
`,
	"role revoke-permission": `
  keyval role revoke-permission shop-writer -prefix shop/
`,
	"token add": `
  # Create a token for the user shop, labeled frontend, for 30 days.
  keyval token add frontend -user shop -ttl 30d > frontend.token
  keyval login -token-file frontend.token https://node0:11000
`,
}
