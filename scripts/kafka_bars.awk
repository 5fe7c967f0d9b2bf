# Reads docs/vs-kafka.md and prints whether its figures meet what was asked of them, as a table.
# Its tables have two spaces or more between columns, and name a cell in its first line only.
BEGIN {
    FS = "  +"
    print "| cell | figure | asked of Kafka / ackmark | measured | |"
    print "|---|---|---|---:|---|"
}
/^<!-- [a-z]+ -->$/ { split($0, words, " "); table = words[2] }
/^<!-- end -->$/ { table = "" }
table != "" && NF >= 5 {
    if ($1 != "") cell = $1
    if (table == "latency" && $2 == "ack p99" && cell ~ /^acks=all page-cache/) at_least(5)
    if (table == "latency" && $2 == "ack p99" && cell ~ /^acks=all fsync/) at_least(3)
    if (table == "throughput" && $2 == "records/CPU s") at_most(0.5)
    if (table == "failover" && $2 ~ /^outage/) at_least(2)
}
# A target is met only if the whole confidence interval meets it.
function has_interval() { return split($6, ends, " to ") == 2 }
function at_least(asked) { row("at least " asked, $5 + 0 >= asked, has_interval() && ends[1] + 0 >= asked) }
function at_most(asked) { row("at most " asked, $5 + 0 <= asked, has_interval() && ends[2] + 0 <= asked) }
function row(asked, met, shown) {
    printf "| %s | %s | %s | %s | %s |\n", cell, $2, asked, $5, shown ? "met" : met ? "not shown" : "missed"
}
