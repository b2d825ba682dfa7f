// Writes answers.tsv: for each line of patterns.txt, which of NAMES it matches in Java and in RE2/J. Run it in this
// directory, with re2j on the class path.
import java.nio.file.*;
import java.util.*;
import java.util.function.*;

public class Facts {
    static final String[] NAMES = {
        "", "a", "b", "aa", "ab", "Ab", "AB", "K", "a.b", "a-b", "a.b7", "a_b", "a b", "a#b", "orders-eu", "orders", "__x", "-", ",",
        "&", "~", "|", "]", "a]", ":]", "a{", "{a}", "a}", "a{,2}", "<a>", "a\\Q", "7", "\u00fc", "\u00dc", "\t", "\n", "\r", "\u000b",
    };

    public static void main(String[] arguments) throws Exception {
        var rows = new ArrayList<String>();
        rows.add(String.join("\t", Arrays.stream(NAMES).map(name -> HexFormat.of().formatHex(name.getBytes(java.nio.charset.StandardCharsets.UTF_8))).toList()));
        for (String pattern : Files.readAllLines(Path.of("patterns.txt"))) {
            rows.add(answers(name -> java.util.regex.Pattern.matches(pattern, name)) + "\t" + answers(name -> com.google.re2j.Pattern.matches(pattern, name)));
        }
        Files.write(Path.of("answers.tsv"), rows);
    }

    static String answers(Predicate<String> matches) {
        try {
            return String.join("", Arrays.stream(NAMES).map(name -> matches.test(name) ? "x" : ".").toList());
        } catch (RuntimeException invalid) {
            return "invalid";
        }
    }
}
