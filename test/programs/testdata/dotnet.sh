# needs: dotnet
# moves: dotnet out/w.dll
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1
major=$(dotnet --version | cut -d. -f1)
echo "<Project Sdk='Microsoft.NET.Sdk'><PropertyGroup><OutputType>Exe</OutputType><TargetFramework>net$major.0</TargetFramework>
  <UseAppHost>false</UseAppHost></PropertyGroup></Project>" >w.csproj
echo '<configuration><packageSources><clear/></packageSources></configuration>' >nuget.config
echo 'using System.Linq; for (;;) Enumerable.Range(0, 100000).Select(i => (i * 7919 % 1000).ToString()).OrderBy(s => s).Count(s => s.Length > 1);' >w.cs
dotnet build --disable-build-servers -v q -o out
exec dotnet out/w.dll
