use std::fs;

use serde_json::json;

use super::*;

/// Returns the known settings on one line, with `?` for a value that cannot be determined, or else
/// the error message.
fn shown(read: Result<ClientFile, String>) -> String {
    match read {
        Err(refusal) => refusal,
        Ok(ClientFile {
            application: Some(Application { refusal: Some(refusal), .. }), ..
        }) => refusal,
        Ok(ClientFile { settings, .. }) => {
            let known = settings.iter().filter(|(key, _)| keys::find(key).is_some());
            let pairs = known.map(|(key, setting)| {
                format!("{key}={}", setting.doubt.as_ref().map_or(&*setting.value, |_| "?"))
            });
            pairs.into_iter().collect::<Vec<_>>().join(" ").replace(".requests.per.connection", "")
        }
    }
}

fn parse(variables: &[(&str, &str)], file: &str, text: &str) -> Result<ClientFile, String> {
    let environment =
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    ClientFile::parse_in(&environment.collect(), file, text, None)
}

fn read(text: &str) -> String {
    shown(parse(&[], "f", text))
}

#[test]
fn each_format_gives_the_same_settings() {
    for text in [
        "spring.json.add.type.headers=false\nproducer.linger.ms=9\nbatch.size=65536",
        "LINGER.MS : 9\rBatch.Size 65536",
        "# ProducerConfig values:\napplication.id=a\nproducer.linger.ms=9\nlinger.ms=1\nbatch.size=65536",
        "spring.kafka.producer.properties[linger.ms]=9\nspring.kafka.properties.linger.ms=1\nspring.kafka.producer.batchSize=64KB",
        "SPRING_KAFKA_PRODUCER_BATCHSIZE=65536\nSPRING_KAFKA_PROPERTIES_LINGER_MS=9",
        "spring:\r  kafka:\r    producer:\r      batch-size: 65536 # bytes\r      properties:\r        linger:\r          ms: '9'",
        "version: @project.version@\na: &a {batch-size: 1, properties: {acks: 1}}\nb: &b {batch-size: 64KB}\n\
         spring.kafka.producer:\n  properties: {'[linger.ms]': 9}\n  <<: [*b, *a]",
    ] {
        assert_eq!(read(text), "batch.size=65536 linger.ms=9", "{text}");
    }
    assert_eq!(read("application.id=a"), "linger.ms=100");
}

#[test]
fn librdkafka_takes_the_later_of_two_names_and_no_escapes() {
    let read = |text| (parse(&[], "f", text).unwrap().client, read(text));
    let text =
        "linger.ms=5\nsasl.password=a\\u\\n\\\nqueue.buffering.max.ms=7\nmetadata.broker.list=b:1";
    let expected = "bootstrap.servers=b:1 linger.ms=7 sasl.password=a\\u\\n\\";
    assert_eq!(read(text), (Some(Client::Librdkafka), expected.to_owned()));
    assert_eq!(
        read("ssl.truststore.password=a\\\\b"),
        (Some(Client::Java), "ssl.truststore.password=a\\b".to_owned())
    );
}

#[test]
fn only_a_setting_that_one_library_alone_accepts_decides_the_library() {
    let (java, librdkafka) = (Some(Client::Java), Some(Client::Librdkafka));
    for (text, expected) in [
        ("acks=all linger.ms=2 batch.size=9", None),
        ("log_level=warn debug=true partitioner=ours error_cb=report ssl_ca=ca.pem", None),
        ("LOG_LEVEL=3 allow.auto.create.topics=false message.max.bytes=1MB", None),
        ("log_level=warn buffer.memory=9999", java),
        ("key.serializer=org.example.Text", java),
        ("batch.size=0", java),
        ("log_level=3", librdkafka),
        ("linger.ms=0.5", librdkafka),
        ("topic.acks=1", librdkafka),
        ("sasl.username=u key.serializer=Text value.serializer=Chunk", librdkafka),
        ("sasl.username=u key.serializer=confluent_kafka.Text config.providers=a", librdkafka),
    ] {
        let read = parse(&[], "f", &text.replace(' ', "\n")).unwrap();
        assert_eq!((read.client, read.refusal), (expected, None), "{text}");
    }
}

#[test]
fn a_file_with_settings_of_both_libraries_needs_the_flag_and_is_then_read_as_by_that_library() {
    let text = "key.serializer=a.Text\nrequest.required.acks=1\nlinger.ms=2\n\
                queue.buffering.max.ms=300\ntopic.compression.codec=lz4\nbatch.num.messages=9";
    let refusal = parse(&[], "f", text).unwrap().refusal.unwrap();
    for words in ["f:1: key.serializer", "f:2: request.required.acks", "--client java"] {
        assert!(refusal.contains(words), "{refusal}");
    }
    let as_read_by = |client| {
        let read = ClientFile::parse_in(&Environment::new(), "f", text, Some(client)).unwrap();
        assert_eq!(read.refusal, None);
        (read.notes.len(), shown(Ok(read)).replace("key.serializer=a.Text ", ""))
    };
    assert_eq!(as_read_by(Client::Java), (4, "linger.ms=2".to_owned()));
    let expected = "acks=1 batch.num.messages=9 compression.type=lz4 linger.ms=300";
    assert_eq!(as_read_by(Client::Librdkafka), (0, expected.to_owned()));
}

#[test]
fn librdkafka_takes_topic_level_keys_with_their_prefix() {
    for (text, expected) in [
        ("acks=all topic.request.required.acks=1", "acks=1"),
        ("topic.acks=1 acks=all", "acks=all"),
        ("topic.compression.codec=lz4 compression.type=gzip", "compression.type=lz4"),
        ("compression.type=gzip topic.compression.codec=inherit", "compression.type=gzip"),
        ("topic.partitioner=random topic.linger.ms=9", "partitioner=random"),
    ] {
        assert_eq!(read(&text.replace(' ', "\n")), expected, "{text}");
    }
}

#[test]
fn a_setting_of_an_ini_file_is_used_only_if_the_sections_agree() {
    for (text, expected) in [
        ("[cluster] bootstrap.servers=a [producer] acks=1 ;acks=0", "acks=1 bootstrap.servers=a"),
        ("[producer] linger.ms=3 [DEFAULT] linger.ms=5 acks=1", "acks=1 linger.ms=3"),
        ("[a] acks=all [b] acks=-1 [a] acks=1 acks=all", "acks=all"),
        ("[producer] acks=1 [consumer] client.id=c retries=1 [http] retries=3", "acks=1"),
        ("[consumer] bootstrap.servers=a", "bootstrap.servers=a"),
        ("[producer] acks=all [metrics_producer] acks=1", "acks=?"),
        ("[producer] acks=all [metrics_producer] acks=all linger.ms=0", "acks=all linger.ms=?"),
        ("[a] linger.ms=1 [b] queue.buffering.max.ms=2", "linger.ms=?"),
        ("linger.ms=1 [eu:prod] linger.ms=2", "linger.ms=?"),
        (
            "[test] bootstrap.servers=a [prod] metadata.broker.list=b",
            "bootstrap.servers=? metadata.broker.list=?",
        ),
        (
            "client.id=c [test] bootstrap.servers=a [prod] bootstrap.servers=b sasl.username=u",
            "bootstrap.servers=? client.id=c sasl.username=?",
        ),
    ] {
        assert_eq!(read(&text.replace(' ', "\n")), expected, "{text}");
    }
}

#[test]
fn a_file_whose_settings_are_all_under_another_name_or_in_a_block_is_refused() {
    let driver = "driverClass: K\ncommonConfig: |\n  bootstrap.servers=a:1\nproducerConfig: |\n  \
                  acks=1\n  linger.ms=2";
    for (file, text, words) in [
        (
            "f.json",
            r#"{"Kafka": {"Producer": {"LingerMs": 2}}}"#,
            "f.json:1: Kafka.Producer.LingerMs",
        ),
        ("f", "KAFKA_PRODUCER_LINGERMS=2", "does not read linger.ms"),
        ("f", "bootstrap.servers=a:1\nmp.messaging.outgoing.a.retries=2", "f:2: mp."),
        ("f", "kafka.bootstrap.servers=a:1", "does not read bootstrap.servers"),
        ("f", "spring.kafka.bootstrap-servers=a:1\napp.kafka.acks=1", "f:2: app.kafka.acks"),
        ("f.yml", "linger_ms: 5", "does not read linger.ms"),
        ("f.yml", "data:\n  app.properties: |\n    a=1\n    linger.ms=2", "inside a block"),
        ("f.yml", driver, "producerConfig: ackmark does not read acks inside"),
        ("f.yml", driver, "omb:WORKLOAD.yaml"),
    ] {
        assert_eq!(as_producer_config(file, text), Ok(()), "{text}");
        let refusal = parse(&[], file, text).unwrap().refusal.expect(text);
        assert!(refusal.contains(words) && refusal.contains("--producer-config"), "{refusal}");
    }
    for text in [
        "bootstrap.servers=a:1\nhttp.retries=3\nimport.batch-size=9\nkafka.consumer.retries=1",
        "bootstrap.servers=a:1\nschema.registry.ssl.truststore.location=a\n;linger.ms=5",
        "spring.kafka.bootstrap-servers=a:1\napp.kafka.topic.compression-type=lz4",
        "spring.kafka.consumer.bootstrap-servers=a:1\nserver.ssl.key-password=p",
        "connector.class=A\nschema.history.internal.producer.acks=1",
    ] {
        assert_eq!(parse(&[], "f", text).unwrap().refusal, None, "{text}");
    }
}

#[test]
fn in_a_plain_file_a_placeholder_with_a_default_has_that_value() {
    for (value, expected) in [
        ("${UNSET:-a:1}", "a:1"),
        ("${UNSET:a:1},${app.host:b}:${port:2}", "a:1,b:2"),
        ("${HOST:-a}:${env:UNSET:-1}", "h:1"),
        ("${UNSET:${EMPTY:=a}}", "a"),
        ("${HOST}", "${HOST}"),
        ("${file:/path:key}", "${file:/path:key}"),
        ("${MY_FILES:key}\nconfig.providers=MY_FILES", "${MY_FILES:key} config.providers=MY_FILES"),
    ] {
        let read =
            parse(&[("HOST", "h"), ("EMPTY", "")], "f", &format!("bootstrap.servers={value}"));
        assert_eq!(shown(read), format!("bootstrap.servers={expected}"));
    }
}

#[test]
fn a_message_says_what_is_unusual_about_a_value_that_it_hides() {
    for (value, words) in [
        ("\"secret:1\"", "quotes"),
        ("${secret}:1", "placeholder"),
        ("{{ secret }}", "placeholder"),
        ("5 # secret", "comment"),
        ("secret;", "semicolon"),
        ("5 secret", "space"),
    ] {
        let message = Setting::new("f:1", Some("key"), value.to_owned()).quoted();
        assert!(message.contains(words) && !message.contains("secret"), "{message}");
    }
}

#[test]
fn an_oversized_log_is_refused_and_a_large_one_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, block("Producer", "a", "1")).unwrap();
    file.as_file().set_len(2 << 20).unwrap();
    assert_eq!(read_file_or_log(file.path()).unwrap().len(), 2 << 20);
    file.as_file().set_len(1 << 30).unwrap();
    assert!(read_file_or_log(file.path()).unwrap_err().to_string().contains("less than 256 MiB"));
}

#[test]
fn yaml_is_read_far_beyond_real_files_and_refused_beyond_its_limits() {
    let beside = |rest: String| read(&format!("spring:\n  kafka.producer.acks: 1\n{rest}"));
    let lines = |count: usize, line: fn(usize) -> String| (1..count).map(line).collect::<String>();
    let nested = |depth: usize| format!("a: {}{}", "[".repeat(depth), "]".repeat(depth));
    assert_eq!(beside(lines(2_000, |n| format!("k{n}: v\n")) + &nested(90)), "acks=1");
    let members = lines(2_000, |n| format!("k{n}: v, "));
    for (rest, words) in [
        (nested(101), "100 deep"),
        (
            format!("a0: &a0 x\n{}", lines(200, |n| format!("a{n}: &a{n} [*a{}]\n", n - 1))),
            "100 deep",
        ),
        (
            format!("a0: &a0 x\n{}", lines(60, |n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1))),
            "aliases",
        ),
        (format!("a: &a {}\nb: [{}]", "x".repeat(20_000), "*a, ".repeat(999)), "aliases"),
        ("a: &a [*a]".to_owned(), "that it is in"),
        (format!("? {}\n: 1", "k".repeat(20_000)), "a key has 20000 B"),
        (format!("? {}\n: {{{members}}}", "+".repeat(10_000)), "the full keys"),
    ] {
        let refusal = beside(rest);
        assert!(refusal.contains(words) && refusal.ends_with(SEE_LOG), "{words}: {refusal}");
    }
    assert!(read(&format!("{}=1", "k".repeat(20_000))).starts_with("f:1: a key has"));
}

#[test]
fn only_an_active_profile_gives_the_cluster() {
    for (profiles, condition, expected) in [
        ("active=test", "prod", "base"),
        ("active=test, prod", "prod", "own"),
        ("active=${UNSET:prod}", "test, prod", "own"),
        ("active=", "default", "own"),
        ("default=prod", "prod", "own"),
        ("include[0]=eu\nspring.profiles.include[1]=prod", "prod & !(us | test) & eu", "own"),
        ("active=a\nspring.profiles.group.a=a,prod", "!prod", "base"),
        ("active=${UNSET}", "prod", "?"),
        ("active=@profile@", "prod", "?"),
        ("active=prod", "(prod", "?"),
        ("active=prod", "prod\nspring.config.activate.on-cloud-platform=kubernetes", "?"),
    ] {
        let properties = format!(
            "spring.profiles.{profiles}\nspring.kafka.bootstrap-servers=base\n#---\n\
             spring.config.activate.on-profile={condition}\n#---\n# A title\n#---\n\
             spring.kafka.bootstrap-servers=own\n"
        );
        let yaml = properties.replacen("#---", "---", 1);
        let yaml: String = yaml
            .lines()
            .map(|line| match line.split_once('=') {
                Some((key, value)) => format!("{key}: '{value}'\n"),
                None => format!("{line}\n"),
            })
            .collect();
        for (file, text) in [("f", properties), ("f.yml", yaml)] {
            assert_eq!(
                shown(parse(&[], file, &text)),
                format!("bootstrap.servers={expected}"),
                "{text}"
            );
        }
    }
}

#[test]
fn the_files_of_active_profiles_and_the_environment_override_the_common_file() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        (
            "application.yml",
            "spring.profiles.active: test\nspring.kafka.producer: {acks: 1, retries: 1}",
        ),
        ("application-test.properties", "spring.kafka.producer.retries=2"),
        ("application-prod.yml", "spring.kafka.producer.retries: 3"),
    ] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    for (name, variable, expected) in [
        ("application.yml", ("", ""), "acks=1 retries=2"),
        ("application-prod.yml", ("", ""), "acks=1 retries=3"),
        ("application.yml", ("SPRING_PROFILES_ACTIVE", "prod"), "acks=1 retries=3"),
        ("application.yml", ("SPRING_KAFKA_PRODUCER_RETRIES", "4"), "acks=1 retries=4"),
        ("application.yml", ("SPRING_PROFILES_ACTIVE", "${UNSET}"), SEE_LOG),
    ] {
        let path = folder.path().join(name);
        let read =
            shown(parse(&[variable], path.to_str().unwrap(), &fs::read_to_string(&path).unwrap()));
        assert!(read.ends_with(expected), "{name}, {variable:?}: {read}");
    }
}

#[test]
fn a_placeholder_takes_a_variable_a_key_or_its_default() {
    for (value, expected) in [
        ("${APP_HOST:b}:${PORT:1}", "a:1"),
        ("${app.host}", "a"),
        ("${UNSET:${app.other-host}}", "c:2"),
        ("${SPRING_KAFKA_BOOTSTRAP_SERVERS:d:3}", "d:3"),
        ("${UNSET}", "?"),
        ("${app.loop}", "?"),
    ] {
        let text = format!(
            "app.host=b\napp.otherHost=${{APP_OTHERHOST:c:2}}\napp.loop=${{app.loop}}\n\
             spring.kafka.bootstrap-servers={value}"
        );
        let read = shown(parse(&[("APP_HOST", "a")], "f", &text));
        assert_eq!(read, format!("bootstrap.servers={expected}"), "{value}");
    }
}

#[test]
fn a_key_that_a_placeholder_takes_is_not_left_over() {
    let text = "app.batch-size=1KB\nspring.kafka.producer.batch-size=${app.batch-size}";
    assert_eq!(parse(&[], "f", text).unwrap().settings.keys().collect::<Vec<_>>(), ["batch.size"]);
}

#[test]
fn spring_passes_on_only_its_own_keys_with_the_defaults_of_whoever_sends() {
    // `~` stands for `spring.kafka.`, and `%` for `spring.cloud.stream.`.
    for (text, expected) in [
        ("debug=false retries=0 ~producer.linger-ms=9 ~producer.acks=1", "acks=1"),
        ("spring.application.name=a bootstrap.servers=b acks=1", "acks=1 bootstrap.servers=b"),
        ("~streams.applicationId=a ~properties.acks=1", "acks=1 linger.ms=100"),
        ("~streams.application-id=a ~producer.acks=-1", "acks=-1 linger.ms=?"),
        ("%bindings.a-out-0.destination=a", "acks=1 linger.ms=0"),
        ("%bindings.a-out-0.binder=pubsub ~producer.retries=3", "retries=3"),
        ("%default-binder=r %binders.r.type=rabbit ~producer.retries=3", "retries=3"),
        ("%bindings.a-in-0.destination=a ~producer.retries=3", "retries=3"),
        (
            "%kafka.binder.requiredAcks=all %kafka.default.producer.batchTimeout=7",
            "acks=all linger.ms=7",
        ),
        ("%kafka.binder.required-acks=0 ~producer.acks=all", "acks=all linger.ms=0"),
        (
            "%kafka.bindings.a.producer.configuration.linger.ms=8 %kafka.binder.configuration.linger.ms=1",
            "acks=1 linger.ms=8",
        ),
        (
            "%kafka.bindings.a.producer.batch-timeout=8 %bindings.b.destination=b",
            "acks=1 linger.ms=?",
        ),
        (
            "%kafka.binder.brokers=a,b:1 ~bootstrap-servers=c:1",
            "acks=1 bootstrap.servers=a:9092,b:1 linger.ms=0",
        ),
        ("spring.config.import=optional:file:absent[.yml] ~producer.acks=1", "acks=1"),
    ] {
        let text = text.replace('~', "spring.kafka.").replace('%', "spring.cloud.stream.");
        let read = parse(&[], "f", &text.replace(' ', "\n"));
        assert_eq!(read.as_ref().unwrap().client, Some(Client::Java));
        assert_eq!(shown(read), expected, "{text}");
    }
    for key in
        ["config.import", "cloud.stream.binders.a.environment.b", "cloud.stream.kafka.streams.a"]
    {
        assert!(read(&format!("spring.{key}=optional:configserver:")).ends_with(SEE_LOG), "{key}");
    }
}

#[test]
fn every_file_of_connect_gives_the_producer_of_a_task() {
    let worker = "kind: KafkaConnect\nspec:\n  config: {producer.linger.ms: 9}\n";
    let connector = |class: &str, config: &str| {
        format!("---\nkind: KafkaConnector\nspec:\n  class: {class}\n  config: {{{config}}}\n")
    };
    let tuned = connector("Source", "producer.override.linger.ms: 7");
    for (text, linger) in [
        ("offset.storage.topic=o\nproducer.linger.ms=9\nacks=1", "9"),
        ("producer.override.linger.ms=9\nproducer.linger.ms=1", "9"),
        ("connector.class=A\nbatch.size=20\nproducer.acks=1\nproducer.override.linger.ms=9", "9"),
        (r#"{"config": {"producer.override.linger.ms": 9, "batch.size": "20"}}"#, "9"),
        (worker, "9"),
        (&format!("{worker}{tuned}{}", connector("Sink", "")), "7"),
        (&format!("{worker}{tuned}{}", connector("Source", "")), "?"),
    ] {
        assert_eq!(
            read(text),
            format!("enable.idempotence=false linger.ms={linger} max.in.flight=1"),
            "{text}"
        );
    }
    assert!(read(&connector("Sink", "")).contains("a sink connector"));
}

/// Returns the `...Config values:` text that a Java client of the kind `client`, such as
/// `Producer`, logs at its start. It has this `client_id` and `linger_ms`, and mostly a producer's
/// defaults for the other keys.
fn block(client: &str, client_id: &str, linger_ms: &str) -> String {
    let mut values: BTreeMap<_, _> = Client::Java
        .keys()
        .iter()
        .map(|key| (key.names[0], if key.default.is_empty() { "null" } else { key.default }))
        .collect();
    values.extend([
        ("bootstrap.servers", "[a:1, b:2]"),
        ("client.id", client_id),
        ("interceptor.classes", "[]"),
        ("linger.ms", linger_ms),
        ("of.another.release", "1"),
        (
            "partitioner.class",
            "class org.apache.kafka.clients.producer.internals.DefaultPartitioner",
        ),
        ("sasl.jaas.config", "[hidden]"),
        ("value.serializer", "class a.Serializer"),
    ]);
    let lines: String = values.iter().map(|(key, value)| format!("\t{key} = {value}\n")).collect();
    format!("12:00:00 INFO {client}Config values: \n{lines}\n")
}

fn chosen(log: &str, wanted: Option<&str>) -> String {
    shown(parse(&[], "f", log).and_then(|mut read| read.choose_producer(wanted).map(|()| read)))
}

#[test]
fn a_log_gives_its_producer_however_it_was_collected() {
    let events = [
        block("AdminClient", "admin", "1"),
        block("Producer", "producer-1", "40"),
        "12:00:01 WARN retries = 1\n".to_owned(),
        block("Consumer", "consumer", "2"),
        block("Producer", "producer-2", "40"),
    ];
    let log = events.concat();
    let by_line =
        |wrap: fn(&str) -> String| log.lines().map(|line| wrap(line) + "\n").collect::<String>();
    let by_event = |wrap: fn(&str) -> String| {
        events.iter().map(|event| wrap(event) + "\n").collect::<String>()
    };
    let expected = "acks=all batch.size=16384 buffer.memory=33554432 compression.type=none \
        enable.idempotence=true linger.ms=40 max.in.flight=5 max.request.size=1048576 \
        retries=2147483647 send.buffer.bytes=131072";
    for text in [
        log.replace('\n', "\r\n"),
        events[1].split_once('\n').unwrap().1.to_owned(),
        by_line(|line| format!("\x1b[36mapp-1 |\x1b[0m{}\x1b[0m\ndb-1 | ready", line.trim())),
        by_line(|line| format!("Jan 2 12:00:00 host app[7]: {}", line.replace('\t', "#011"))),
        by_line(|line| json!({"log": format!("{line}\n"), "stream": "stdout"}).to_string()),
        by_event(|event| json!({"message": event}).to_string().replace('=', "\\u003d")),
        by_event(|event| format!("pod {}", json!({"log": json!({"message": event}).to_string()}))),
    ] {
        assert_eq!(chosen(&text, None), expected, "{text}");
        assert_eq!(read(&text), "bootstrap.servers=a:1, b:2");
    }
}

#[test]
fn the_user_chooses_among_logged_producers_that_differ() {
    let producers = [("task", "1"), ("offsets", "2"), ("status", "2"), ("task", "3")];
    let log = producers.map(|(id, linger)| block("Producer", id, linger)).concat();
    for (wanted, words) in [
        (None, "CLIENT_ID:\n  task@1 (linger.ms=1)\n  offsets, status (linger.ms=2)\n  task@"),
        (Some("status"), "true linger.ms=2"),
        (Some("task"), "its producers differ"),
        (Some("task@1"), "true linger.ms=1"),
        (Some("other"), "--logged-producer other: must be a producer of f:\n  task@1"),
    ] {
        assert!(chosen(&log, wanted).contains(words), "{}", chosen(&log, wanted));
    }
    assert!(chosen("acks=1", Some("task")).contains("needs a log"));
}

#[test]
fn a_block_that_was_given_a_login_is_a_properties_file() {
    let read = read("key.serializer = class A\nsasl.jaas.config = M required password=\"p\";");
    assert!(read.ends_with("password=\"p\";"), "{read}");
}

#[test]
fn a_log_without_a_whole_block_is_refused() {
    let whole = block("Producer", "a", "1");
    for (log, words) in [
        (&*block("Consumer", "a", "1"), "has no `ProducerConfig values:`"),
        ("2027-01-02 12:00:00 INFO Started", "has no `ProducerConfig values:`"),
        (
            whole.split_once("\tretries").unwrap().0,
            "f:1: this block lacks retries, send.buffer.bytes",
        ),
        (&whole.replace("\tretries", "\tacks = 1\n\tretries"), "two values"),
    ] {
        assert!(chosen(log, None).contains(words), "{}", chosen(log, None));
    }
}

/// Returns a producer's logged settings (`ProducerConfig values:`), in which each key of `changes`
/// has the given value, or is left out for `None`.
fn changed_block(changes: &[(&str, Option<&str>)]) -> String {
    let changed_line = |line: &str| match changes
        .iter()
        .find(|(key, _)| line.starts_with(&format!("\t{key} =")))
    {
        Some((key, value)) => value.map(|value| format!("\t{key} = {value}\n")),
        None => Some(format!("{line}\n")),
    };
    block("Producer", "a", "40").lines().filter_map(changed_line).collect()
}

#[track_caller]
fn assert_chosen(log: &str, wanted: Option<&str>, phrases: &[&str]) {
    let read = chosen(log, wanted);
    assert!(phrases.iter().all(|phrase| read.contains(phrase)), "not {phrases:?}: {read}");
}

#[test]
fn underscores_in_the_place_of_line_ends_are_told_from_those_in_values() {
    let whole = changed_block(&[
        ("bootstrap.servers", Some("[my_host:1]")),
        ("client.id", Some("order_service__v2")),
        ("security.protocol", Some("SASL_SSL")),
    ]);
    for log in [
        whole.replace(['\n', '\t'], "_"),
        whole.replace('\n', "\r\n").replace(['\r', '\n', '\t'], "_"),
        whole.replace('\n', "_"),
        json!({"message": whole.replace(['\n', '\t'], "_"), "level": "INFO"}).to_string(),
    ] {
        assert_eq!(chosen(&log, None), chosen(&whole, None), "{log}");
        assert_chosen(&log, None, &["client.id=order_service__v2", "linger.ms=40"]);
        assert_eq!(read(&log), read(&whole));
        assert_chosen(log.split_once("retries").unwrap().0, None, &["this block lacks retries"]);
    }
}

#[test]
fn a_block_from_before_idempotence_is_read_in_any_order_but_only_whole() {
    let later_keys = ["enable.idempotence", "transaction.timeout.ms", "transactional.id"];
    let sorted = changed_block(&later_keys.map(|key| (key, None)));
    assert_chosen(&sorted, None, &["enable.idempotence=false", "linger.ms=40"]);
    let (heading, body) = sorted.trim_end().split_once('\n').unwrap();
    let mut lines: Vec<&str> = body.lines().collect();
    lines.reverse();
    for _ in 0..4 {
        let log = format!("{heading}\n{}\n\n12:00:01 WARN retries = 1\n", lines.join("\n"));
        assert_eq!(chosen(&log, None), chosen(&sorted, None), "{log}");
        assert_eq!(read(&log), "bootstrap.servers=a:1, b:2");
        assert_chosen(&log.replace("\tbatch.size = 16384\n", ""), None, &["lacks batch.size;"]);
        lines.rotate_right(29);
    }
    let of_later_client = changed_block(&[("enable.idempotence", None)]);
    assert_chosen(&of_later_client, None, &["lacks enable.idempotence;"]);
}

#[test]
fn an_old_client_runs_with_what_its_idempotence_needs() {
    let old = |idempotence, transactional_id| {
        changed_block(&[
            ("acks", Some("1")),
            ("retries", Some("0")),
            ("enable.idempotence", Some(idempotence)),
            ("transactional.id", Some(transactional_id)),
        ])
    };
    let overrides = "INFO Overriding the default retries config to the recommended value of 2147483647\n\
        INFO [Producer clientId=a] Overriding the default acks to all since idempotence is enabled.\n";
    let in_flight = "INFO Overriding the default max.in.flight.requests.per.connection to 1 since";
    let idempotent = ["acks=all", "enable.idempotence=true", "retries=2147483647"];
    let plain = ["acks=1", "enable.idempotence=false", "retries=0"];
    assert_chosen(&old("false", "till-7"), None, &idempotent);
    assert_chosen(&(old("true", "null") + overrides), None, &idempotent);
    assert_chosen(&(old("true", "null") + overrides), None, &["max.in.flight=5"]);
    assert_chosen(&(old("true", "null") + in_flight), None, &["max.in.flight=1"]);
    assert_chosen(&old("true", "null"), None, &["acks=?"]);
    assert_chosen(&old("false", "null"), None, &plain);
    // Another thread logs a second producer's settings before the first producer logs its
    // `Overriding the default` lines.
    let other = old("false", "null").replace("client.id = a", "client.id = b");
    let both = old("true", "null") + &other + overrides;
    assert_chosen(&both, Some("a"), &idempotent);
    assert_chosen(&both, Some("b"), &plain);
}

#[test]
fn a_block_with_text_after_its_values_is_refused() {
    let whole = block("Producer", "a", "40");
    for suffix in [",orders", " stream=stdout", " | pod-1", ";"] {
        let log = whole.replace('\n', &format!("{suffix}\n"));
        assert_chosen(&log, None, &["f:2: acks = ", "must be a number or all"]);
    }
    let changes = [("acks", Some("ALL")), ("send.buffer.bytes", Some("-1"))];
    assert_chosen(&changed_block(&changes), None, &["acks=ALL", "send.buffer.bytes=-1"]);
}

/// Reads `text` as `--producer-config` does, and fails if it has no known key. The only misspelt
/// key that counts as known is `lingr.ms`.
fn as_producer_config(file: &str, text: &str) -> Result<(), String> {
    let mut read = parse(&[], file, text)?;
    require_known_key(file, text, &read, |key| key == "lingr.ms")?;
    read.choose_producer(None)
}

#[test]
fn text_without_a_known_key_is_refused_whatever_its_lines_begin_with() {
    for text in [
        "INFO  [2030-01-31 12:00:00,123] example.Orders: started",
        "# A comment\n[main] INFO example.Orders - started",
        "time=2030-01-31T12:00:00Z level=INFO msg=started",
        "DEBUG [main] polling",
        "DEBUG:root:started",
        "info: started\ndebug: connected",
        "Retries are exhausted for order 7",
        "Retries exhausted\nDEBUG",
        "Retries #3 for order 7\nDEBUG #12 polling",
        "started with {\n  clientId: 'orders',\n  retries: 2,\n  client_id: web\n}",
        r#"[{"message":"started","clientId":"web","retries":2}]"#,
        "security.UserGroupInformation: logged in as orders",
        "spring-app-1  | started\nspring-kafka | ready\nspring-kafka-producer | ready",
        "%3|1896091200.123|FAIL|rdkafka#producer-1| no broker",
        r#"{"level":"INFO","message":"started"}"#,
        "{\"level\":\"INFO\"}\n{\"level\":\"WARN\"}",
        "Caused by:\n  java.io.IOException: closed: twice",
        "timestamp,message\n1896091200000,started",
        "server.port=8080\nspring.application.name=orders",
    ] {
        let refusal = as_producer_config("f", text).expect_err(text);
        assert!(refusal.starts_with("f:") && refusal.contains("`ProducerConfig values:`"));
        assert!(!refusal.contains(SEE_LOG), "{text}: {refusal}");
    }
}

#[test]
fn a_log_that_was_rotated_within_a_block_is_refused() {
    let events = "[main] INFO [Producer clientId=a] ready\nlevel=INFO msg=started\n";
    let whole = block("Producer", "a", "40");
    for first_key in ["\tbatch.size", "\tlinger.ms", "\tretries", "\tssl.provider"] {
        let rest = format!("{}{events}", &whole[whole.find(first_key).unwrap()..]);
        assert!(as_producer_config("f", &rest).unwrap_err().contains("this block lacks acks"));
    }
    let of_consumer = whole[whole.find("\tsend.buffer").unwrap()..].replace(".ser", ".deser");
    assert!(as_producer_config("f", &of_consumer).unwrap_err().contains("this log has no"));
    let without_heading = format!("{}{events}", whole.split_once('\n').unwrap().1);
    assert_eq!(chosen(&without_heading, None), chosen(&whole, None));
}

#[test]
fn an_empty_file_and_one_with_any_known_key_are_accepted() {
    let of_each_key = Client::ALL.into_iter().flat_map(|(_, client)| client.keys());
    for name in of_each_key.flat_map(|key| &key.names) {
        assert_eq!(as_producer_config("f", &format!("{name}=all")), Ok(()), "{name}");
    }
    for (file, text) in [
        ("f", ""),
        ("f", " \r\n# acks=1\r! linger.ms=5\n"),
        ("f.yml", "---\n# Nothing yet\n"),
        ("f.json", "{}"),
        ("f", "ACKS 1"),
        ("f", "retries=3 # or more"),
        ("f", "debug=broker, topic"),
        ("f", "sasl.jaas.config=M required username=\"u\" password=\"p\";"),
        ("f", "ssl.of.another.release=1"),
        ("f", "acks = 1\nssl.truststore.password = null"),
        ("f", "key.serializer = class A\nschema.registry.url=http://a"),
        ("f", "key.serializer = class A\nacks = 1\n# See https://wiki/page?id=3"),
        ("f", "key.serializer = class A\nacks = 1\nbasic.auth.user.info=k:c2VjcmV0=="),
        ("f", "acks=unknown"),
        ("f", "debug="),
        ("f.yml", "acks: all"),
        ("f", "lingr.ms=5"),
        ("f", "kafka.bootstrap.servers=a:1"),
        ("f", "kafka.bootstrap.servers=a:1, b:1"),
        ("f", "KAFKA_BOOTSTRAP_SERVERS=a:1"),
        ("f", "application.id=orders"),
        ("f", "name=a\nconnector.class=Source"),
        ("f", "spring.kafka.consumer.group-id=orders"),
        ("f", "SPRING_KAFKA_TEMPLATE_DEFAULTTOPIC=orders"),
        ("f", "spring.cloud.stream.bindings.a-in-0.destination=a"),
        ("f.yml", "spring:\n  kafka:\n    producer:\n      value-serializer: A"),
        ("f.yml", "a: 1\n---\nspring.config.activate.on-profile: p\nspring.kafka.producer.acks: 1"),
    ] {
        assert_eq!(as_producer_config(file, text), Ok(()), "{text}");
    }
}
