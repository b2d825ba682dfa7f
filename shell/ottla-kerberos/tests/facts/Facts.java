// Prints users.tsv: the answers of Kafka. Run it with kafka-clients on the class path.
import java.util.List;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

public class Facts {
    static final String[] RULES = {
        "DEFAULT", "RULE:[1:$1]", "RULE:[2:$1],DEFAULT", "RULE:[1:$1@$0](.*@B.COM)s/@.*//,DEFAULT",
        "RULE:[2:$1@$0](kafka@.*)s/.*/broker/", "RULE:[2:$1@$0](kafka@.*)s/^.*$/broker/g", "RULE:[2:$1-$2]s/[.]/_/g/U",
        "RULE:[2:$2]s/[.]/_/", "RULE:[1:$1]/L", "RULE:[1:$1]L,RULE:[2:$1]U", "RULE:[1:$1](A.*)s/A(.*)/$1/L", "RULE:[1:$1@$0],DEFAULT",
        "RULE:[2:$1/$2],DEFAULT", "RULE:[1:$1]s/n/x/gL", "RULE:[1:$1]s/n/$9/,DEFAULT", "RULE:[1:$0]", "RULE:[1:$1]((a|b).*)",
        "RULE:[1:$1](a{1,2}nn)", "default", "DEFAULT/L", "RULE:[:$1]", "RULE:[1:$1]s/a/b", "RULE:[1:$]", "RULE:[1:$1](?i)ann",
        "RULE:[1:$1]s/\\w$/-/g, DEFAULT"
    };
    static final String[] NAMES = {
        "ann@A.COM", "Ann@A.COM", "ann@a.com", "ann@B.COM", "ann/admin@A.COM", "kafka/host.a.com@A.COM", "a/b/c@A.COM"
    };

    public static void main(String[] arguments) {
        for (String rules : RULES) {
            for (String name : NAMES) System.out.println(rules + "\t" + name + "\t" + user(rules, name));
        }
    }

    static String user(String rules, String name) {
        try {
            return KerberosShortNamer.fromUnparsedRules("A.COM", List.of(rules.split("\\s*,\\s*"))).shortName(KerberosName.parse(name));
        } catch (Exception refusal) {
            return "(none)";
        }
    }
}
