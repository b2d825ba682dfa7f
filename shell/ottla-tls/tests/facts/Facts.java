// Writes names.tsv and mapping.tsv: the answers of Java and of Kafka. Run it in this directory, with a current JDK and
// kafka-clients on the class path.
import java.nio.file.*;
import java.util.*;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

public class Facts {
    static final String[] NAMES = {
        "", "CN=ann, OU=a b, O=Example, L=Bonn, ST=NRW, C=DE", "EMAILADDRESS=a@b.c,CN=ann", "UID=7,DC=example,DC=org,STREET=x",
        "CN=b+OU=a+UID=c,O=d", "SERIALNUMBER=1,T=Dr,SURNAME=x", "CN=\"a,b=c+d<e>f#g;h\"", "CN=a\\\"b\\\\c/d", "CN=\\#a",
        "CN=#0c0720206120622020", "CN=#0c022020", "CN=#0c050d610a620d", "CN=#0c03610062", "CN=#0c00", "CN=J\u00fcrgen \u65e5\ud83d\ude00",
        "CN=#1403616263", "CN=#140361fc63", "CN=#1e04006100fc", "CN=#1c0400000061", "CN=#12023132", "CN=#1a0161", "CN=#1b0161",
        "CN=#160161", "CN=#1602c3bc", "CN=#020105", "CN=#8c0161", "2.999.1=a", "2.25.329800735698586629295641978511506172918=a", "1.2.3=" + "x".repeat(200),
    };
    static final String[] RULES = {
        "DEFAULT", "RULE:^CN=(.*?),.*$/$1/", "RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/L , DEFAULT", "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U",
        "RULE:CN=Ann/x/,RULE:(?i)cn=(\\w{1,3}).*/$1/", "RULE:(.*)/<$1>/", "RULE:CN=(.*?)/$1/", "RULE:CN=([^,]*).*/$1_$2$10/",
        "RULE:CN=(.*)\\/(.*)/$2\\/$1/,DEFAULT,", "RULE:CN=(?<n>[^,]+)(,.*)?/${n}\\$$2/", "RULE:^.+$/$0!/",
        "RULE:^CN=([\\w-.]+),.*$/$1/", "RULE:CN=(\\p{Alnum}+).*/$1/", "RULE:\\QCN=\\E(\\p{L}+).*/$1/U", "RULE:^(?!.*OU=Sales)CN=(.{2}).*/$1/,DEFAULT",
        "RULE:.*?(?<=O=)(.*)/$1/", "RULE:(.*?)/-/",
    };

    public static void main(String[] arguments) throws Exception {
        var hex = HexFormat.of();
        var rows = new ArrayList<String>();
        for (String text : NAMES) {
            byte[] der = new X500Principal(text).getEncoded();
            rows.add(hex.formatHex(der) + "\t" + new X500Principal(der).getName().replace("\r", "<CR>").replace("\n", "<LF>") + "\t.");
        }
        Files.write(Path.of("names.tsv"), rows);
        rows.clear();
        for (String rules : RULES) {
            for (String name : List.of("CN=Ann,OU=Sales,O=Example", "CN=J\u00fcrgen/host", "O=Example")) {
                String user;
                try {
                    user = SslPrincipalMapper.fromRules(rules).getName(name);
                } catch (java.io.IOException noRule) {
                    user = "(none)";
                }
                rows.add(rules + "\t" + name + "\t" + user);
            }
        }
        Files.write(Path.of("mapping.tsv"), rows);
    }
}
